package state_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// moved takes a node through all steps of a move to another zone: its tasks end, and it gets its
// new certificate.
func (w *world) moved(id, zone string) {
	w.t.Helper()
	w.ok(put(w.s.View().Node(id), func(n *api.Node) { n.NextZone = zone }))
	for _, task := range w.s.View().TasksByNode(id) {
		if task.Holds() {
			w.ok(storetest.Report(task, api.TaskState_TASK_SHUTDOWN))
		}
	}
	w.ok(put(w.s.View().Node(id), func(n *api.Node) { n.Zone, n.LeafZone = zone, zone }))
}

// TestMoveToAnotherZone checks that the steps of a move are accepted only in order, and that the
// node gets no tasks until the move is complete.
func TestMoveToAnotherZone(t *testing.T) {
	w := newWorld(t)
	key := storetest.Hash()
	change := func(f func(*api.Node)) *api.Operation { return put(w.s.View().Node(w.worker.Id), f) }
	place := func(t *api.Task) *api.Operation {
		return store.Put(storetest.Placed(t, w.worker.Id), w.s.View().Task(t.Id).GetMeta().GetVersion())
	}
	refused := func(step string, want warden.Code, op *api.Operation) {
		t.Helper()
		if r := w.apply(op); r.Code != string(want) {
			t.Errorf("%s: apply = %q [%s], want [%s]", step, r.Text, r.Code, want)
		}
	}
	is := func(step, zone, next string) {
		t.Helper()
		if n := w.s.View().Node(w.worker.Id); n.Zone != zone || n.NextZone != next {
			t.Errorf("%s: the node is in zone %q and moves to %q, want %q and %q", step, n.Zone, n.NextZone, zone, next)
		}
	}
	w.ok(change(func(n *api.Node) { n.LeafZone = "default" }))
	enter := func(n *api.Node) { n.Zone = "pci" }
	refused("without notice", warden.CodeInvalid, change(enter))
	refused("to a zone that nobody declared", warden.CodeNotFound, change(func(n *api.Node) { n.NextZone = "pcl" }))
	w.ok(change(func(n *api.Node) { n.NextZone = "pci" }))
	refused("with a task", warden.CodeInUse, change(enter))
	refused("a new task", warden.CodeNoFit, place(w.webTask))
	empty := storetest.Zone("empty")
	w.ok(store.Put(empty, 0), change(func(n *api.Node) { n.NextZone = "empty" }))
	refused("removal of the next zone", warden.CodeInUse, remove(w.s.View().Zone("empty")))
	w.ok(change(func(n *api.Node) { n.NextZone = "default" }))
	is("taken back", "default", "")
	w.ok(remove(w.s.View().Zone("empty")), change(func(n *api.Node) { n.NextZone = "pci" }))
	for _, task := range w.s.View().TasksByNode(w.worker.Id) {
		w.ok(storetest.Report(task, api.TaskState_TASK_SHUTDOWN))
	}
	w.ok(change(enter))
	is("wiped", "pci", "pci")
	refused("a task before the certificate", warden.CodeNoFit, place(w.vaultTask))
	w.ok(change(func(n *api.Node) { n.LeafZone, n.NextKeyHash = "pci", key }))
	is("the certificate is issued", "pci", "pci")
	w.ok(change(func(n *api.Node) { n.KeyHash, n.NextKeyHash = n.NextKeyHash, nil }))
	is("the certificate is in use", "pci", "")
	w.ok(place(w.vaultTask))

	w = newWorldOf(t, 3)
	w.ok(change(enter))
	is("before apply version 4", "pci", "")
}

package state_test

import (
	"bytes"
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

const (
	noStrays     = api.Strays_STRAYS_NONE
	onNode       = api.Strays_STRAYS_ON_NODE
	onFormerHost = api.Strays_STRAYS_ON_FORMER_HOST
)

func clearNode(c *api.ClearNode) *api.Operation {
	return &api.Operation{Of: &api.Operation_ClearNode{ClearNode: c}}
}

func confirmOff(n *api.Node) *api.Operation {
	return clearNode(&api.ClearNode{NodeId: n.Id, Off: true})
}

func withBind(s *api.Service) {
	s.Spec.Task.Mounts = append(s.Spec.Task.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv/db", Target: "/db"})
}
func readOnly(s *api.Service)    { s.Spec.Task.Mounts[0].ReadOnly = true }
func withData(s *api.Service)    { storetest.Mount(s, "data") }
func isExclusive(s *api.Service) { s.Spec.Task.Exclusive = true }

// writing is a world with a second worker in the zone default, which allows bind mounts.
type writing struct {
	*world
	other *api.Node
}

func newWriting(t tb, version uint32) writing {
	w := newWorldOf(t, version)
	other := storetest.Node("w2", w.workers)
	w.ok(storetest.Join(other)...)
	w.ok(put(w.s.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{BindMounts: []string{"/srv"}} }))
	return writing{w, other}
}

// db creates the service db, with a task that runs on w.worker.
func (w writing) db(changes ...func(*api.Service)) (*api.Service, *api.Task) {
	s := storetest.Service("db", "default")
	for _, change := range changes {
		change(s)
	}
	task := storetest.Placed(storetest.Task(s, 1), w.worker.Id)
	w.ok(store.Put(s, 0), store.Put(task, 0), storetest.Report(task, api.TaskState_TASK_RUNNING))
	return w.s.View().Service(s.Id), w.s.View().Task(task.Id)
}

// placeAnother places a further task of the service on the node, and returns the result's code.
func (w writing) placeAnother(s *api.Service, n *api.Node) warden.Code {
	return warden.Code(w.apply(store.Put(storetest.Placed(storetest.Task(s, 2), n.Id), 0)).Code)
}

// as applies the operations in the name of a part of the system.
func (w writing) as(actor string, operations ...*api.Operation) {
	w.t.Helper()
	c := storetest.Command(operations...)
	c.Actor = store.System(actor, "")
	if r := w.command(c); r.Code != "" {
		w.t.Fatalf("the command of %s = %s [%s], want it applied", actor, r.Text, r.Code)
	}
}

func (w writing) marking(n *api.Node, mark api.Strays) *api.Operation {
	return put(w.s.View().Node(n.Id), func(n *api.Node) { n.Strays = mark })
}

func (w writing) removal(n *api.Node) ops {
	return ops{store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone}, 0), remove(w.s.View().Node(n.Id))}
}

func (w writing) wantMark(n *api.Node, want api.Strays) {
	w.t.Helper()
	if got := max(w.s.View().Node(n.Id).GetStrays(), w.s.View().Tombstone(n.Id).GetStrays()); got != want {
		w.t.Fatalf("the mark of %s = %s, want %s", n.Hostname, got, want)
	}
}

func TestStoreRefusesASecondWriter(t *testing.T) {
	type changes = []func(*api.Service)
	for name, row := range map[string]struct {
		changes
		version         uint32
		beside, another warden.Code // on the writer's node, and on another one
	}{
		"a shared folder":    {changes{isExclusive, withBind}, warden.ApplyVersion, warden.CodeNoFit, warden.CodeNoFit},
		"a local volume":     {changes{isExclusive, withData}, warden.ApplyVersion, warden.CodeNoFit, ""},
		"a read-only folder": {changes{isExclusive, withBind, readOnly}, warden.ApplyVersion, "", ""},
		"not exclusive":      {changes{withBind, withData}, warden.ApplyVersion, "", ""},
		"the released rules": {changes{isExclusive, withBind}, warden.ExclusiveVersion - 1, "", ""},
	} {
		w := newWriting(t, row.version)
		db, _ := w.db(row.changes...)
		if got := w.placeAnother(db, w.worker); got != row.beside {
			t.Errorf("%s: a placement beside the writer = %q, want %q", name, got, row.beside)
		}
		if got := w.placeAnother(db, w.other); got != row.another {
			t.Errorf("%s: a placement on another node = %q, want %q", name, got, row.another)
		}
	}
}

func TestFencedTaskOutlastsItsNodeAndItsService(t *testing.T) {
	w := newWriting(t, warden.ApplyVersion)
	db, task := w.db(isExclusive, withBind)
	w.ok(append(w.removal(w.worker), remove(db))...)
	w.wantCode(t, "deleting the task", warden.CodeInUse, remove(task))
	w.ok(storetest.Report(task, api.TaskState_TASK_SHUTDOWN)) // A removed node proves nothing.

	namesake := storetest.Service("db", "default")
	isExclusive(namesake)
	withBind(namesake)
	w.ok(store.Put(namesake, 0))
	if got := w.placeAnother(namesake, w.other); got != warden.CodeNoFit {
		t.Fatalf("placing a task of the new service = %q, want %q", got, warden.CodeNoFit)
	}
	w.ok(confirmOff(w.worker))
	w.wantActions("confirm node off")
	if got := w.placeAnother(namesake, w.other); got != "" {
		t.Errorf("placing that task after the confirmation = %q, want it placed", got)
	}
}

func TestConfirmationEndsOnlyFencedTasks(t *testing.T) {
	w := newWriting(t, warden.ApplyVersion)
	db, older := w.db(withBind)
	w.ok(put(db, isExclusive)) // The older task is fenced from here on.
	w.ok(confirmOff(w.other))
	if !w.s.View().Task(older.Id).Holds() {
		t.Fatal("the confirmation of another node has ended the task")
	}
	w.ok(confirmOff(w.worker))
	if got := w.s.View().Task(older.Id); !got.Past() || got.Status.State != api.TaskState_TASK_ORPHANED {
		t.Errorf("the fenced task is %v, want it orphaned", got.Status)
	}
	if !w.s.View().Task(w.running.Id).Holds() {
		t.Error("the confirmation has ended an ordinary task")
	}
	w.wantCode(t, "confirming an unknown node", warden.CodeNotFound, confirmOff(&api.Node{Id: w0}))
	w.wantCode(t, "the report of an unknown node", "", clearNode(&api.ClearNode{NodeId: w0}))
}

func TestRemovalOfAVolumeGivesUpNoFencedTask(t *testing.T) {
	for version, want := range map[uint32]warden.Code{warden.ApplyVersion: warden.CodeInUse, warden.ExclusiveVersion - 1: ""} {
		w := newWriting(t, version)
		_, task := w.db(isExclusive, withBind, withData)
		w.ok(put(task, func(t *api.Task) { t.AbsentSinceNs = w.now }))
		removing := put(w.s.View().Volume(w.worker.Id, "data"), func(v *api.Volume) { v.Removing = true })
		w.wantCode(t, "removing the volume", want, removing)
	}
}

func TestWhatClearsAMark(t *testing.T) {
	report, off, former := &api.ClearNode{}, &api.ClearNode{Off: true}, &api.ClearNode{Off: true, FormerHost: true}
	for _, row := range []struct {
		mark      api.Strays
		clear     *api.ClearNode
		want      api.Strays
		keepsTask bool
	}{
		{onNode, report, noStrays, true},
		{onFormerHost, report, onFormerHost, true},
		{onNode, off, noStrays, false},
		{onFormerHost, off, noStrays, false},
		{onNode, former, onNode, true},
		{onFormerHost, former, noStrays, true},
	} {
		w := newWriting(t, warden.ApplyVersion)
		_, task := w.db(isExclusive, withBind)
		w.as("restore", w.marking(w.worker, row.mark))
		row.clear.NodeId = w.worker.Id
		w.ok(clearNode(row.clear))
		if row.clear == report {
			w.wantActions()
		}
		w.wantMark(w.worker, row.want)
		if got := w.s.View().Task(task.Id).Holds(); got != row.keepsTask {
			t.Errorf("after {%v} on %s, the task is kept = %t, want %t", row.clear, row.mark, got, row.keepsTask)
		}
	}
}

func TestOnlyARestoreChangesAMark(t *testing.T) {
	w := newWriting(t, warden.ApplyVersion)
	w.ok(w.marking(w.worker, onNode))
	w.wantMark(w.worker, noStrays)
	w.as("restore", w.marking(w.worker, onFormerHost))
	w.as("restore", w.marking(w.worker, onNode))
	w.ok(w.marking(w.worker, noStrays))
	w.ok(w.removal(w.worker)...)
	w.wantMark(w.worker, onFormerHost)
	tombstone := w.s.View().Tombstone(w.worker.Id)
	w.wantCode(t, "clearing the tombstone's mark", warden.CodeInvalid, put(tombstone, func(t *api.Tombstone) { t.Strays = noStrays }))
	w.ok(confirmOff(w.worker))
	w.wantMark(w.worker, noStrays)
}

func TestRecoveryMarksNodes(t *testing.T) {
	for version, want := range map[uint32]api.Strays{warden.ApplyVersion: onNode, warden.ExclusiveVersion - 1: noStrays} {
		w := newWriting(t, version)
		token := storetest.Token(api.Role_ROLE_MANAGER)
		lost := storetest.Node("m2", token)
		w.ok(slices.Concat(ops{store.Put(token, 0)}, storetest.Join(lost))...)
		db, first := w.db(isExclusive, withBind)
		unstarted := storetest.Placed(storetest.Task(db, 1), w.other.Id)
		w.ok(storetest.Report(first, api.TaskState_TASK_FAILED), store.Put(unstarted, 0))

		w.as("recovery", store.Put(storetest.Zone("repeated"), 0))
		w.wantMark(w.worker, noStrays)
		w.as("recovery", w.removal(lost)...)
		w.wantMark(w.worker, want)
		w.wantMark(lost, want)
		w.wantMark(w.s.View().Node(w.manager), noStrays) // It is drained and idle.
		if stops := w.s.View().Task(unstarted.Id).DesiredState == api.TaskState_TASK_SHUTDOWN; stops != (want == onNode) {
			t.Errorf("at version %d, the task that had not started is told to stop = %t", version, stops)
		}
	}
}

// A released manager does not know the operation, and refuses it like any unknown one.
func TestReleasedRulesDoNotKnowAConfirmation(t *testing.T) {
	w := newWriting(t, warden.ExclusiveVersion-1)
	_, task := w.db(isExclusive, withBind)
	want := w.apply(&api.Operation{}).Code
	wantRecords := bytes.Join(w.s.Audited(), nil)
	if got := w.apply(confirmOff(w.worker)).Code; got != want || !bytes.Equal(bytes.Join(w.s.Audited(), nil), wantRecords) {
		t.Errorf("a confirmation = %q with the records %s, want %q", got, w.s.Audited(), want)
	}
	w.ok(w.removal(w.worker)...)
	w.wantCode(t, "deleting the task of a removed node", "", remove(task))
}

package orchestrator_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A secret that is replaced in place reaches the running tasks, even during an update. On nodes
// that cannot replace secrets in place, the tasks are replaced instead.
func TestRefresh(t *testing.T) {
	b := newBed(t)
	tls := storetest.Secret("tls")
	b.apply(store.Put(tls, 0), store.Put(storetest.SecretVersion(tls, 1), 0))
	web := three(b, func(s *api.Service) {
		ref := storetest.Reference(tls)
		ref.Version, ref.OnChange, ref.Signal = 0, api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"
		s.Spec.Task.Secrets = []*api.SecretReference{ref}
	})
	rotate := func() uint64 {
		next := api.Clone(b.s.View().Secret(tls.Id))
		next.CurrentVersion++
		b.apply(store.Put(next, next.Meta.Version), store.Put(storetest.SecretVersion(tls, next.CurrentVersion), 0))
		b.settle()
		return next.CurrentVersion
	}
	has := func(want ...uint64) {
		t.Helper()
		for i, x := range b.wanted(web) {
			if got := x.Spec.Secrets[0].Version; got != want[i] {
				t.Fatalf("%s.%d has version %d, want %d", x.ServiceName, x.Slot, got, want[i])
			}
		}
	}
	first := b.wanted(web)
	status := b.status(web)
	rotate()
	has(2, 2, 2)
	b.wantRolled(web, "running* running* running*")
	for i, x := range b.wanted(web) {
		if x.Id != first[i].Id || x.Refreshes != 1 || !x.Refreshing() {
			t.Errorf("after a rotation: %v", x)
		}
		for _, version := range []uint64{1, 2} {
			if b.s.View().Object(api.Kind_KIND_EXPOSURE, store.ExposureID(x.NodeId, tls.Id, version)) == nil {
				t.Errorf("node %s has no exposure to version %d", x.NodeId, version)
			}
		}
	}
	if now := b.status(web); now.Index != status.Index || now.State != status.State {
		t.Errorf("a rotation in place is an update: %v, before %v", now, status)
	}
	b.apply(store.Delete(b.s.View().SecretVersion(tls.Id, 1))) // no task uses version 1 any more
	done := b.wanted(web)[0]
	report := storetest.Report(done, api.TaskState_TASK_RUNNING)
	report.GetReportTask().Status.Refreshes = 1
	b.apply(report)
	b.report(done, api.TaskState_TASK_RUNNING) // a restarted daemon reports no refresh count
	if x := b.s.View().Task(done.Id); x.Refreshing() {
		t.Errorf("after its node has reported: %v", x)
	}

	// A rotation also reaches tasks that are waiting to be replaced, and their successors.
	b.update(web)
	b.settle()
	b.wantRolled(web, "stopping>pending* running running")
	rotate()
	has(3, 3, 3)
	for range 3 {
		b.stopAll(web)
		b.settle()
		b.runAll(web)
		b.steady()
	}
	b.steady()
	b.wantRolled(web, "running* running* running*")
	b.bad(web, 0, api.TaskState_TASK_FAILED)
	b.settle()
	if got := b.status(web).State; got != api.UpdateState_UPDATE_PAUSED {
		t.Fatalf("the update is %v", got)
	}
	rotate()
	has(4, 4, 4) // tasks with the previous spec get the new version too
	if got := b.status(web).State; got != api.UpdateState_UPDATE_PAUSED {
		t.Errorf("after a rotation in place the update is %v", got)
	}

	// Changing the on-change action of a secret does not replace the task.
	b.runAll(web)
	b.now = b.now.Add(warden.UpdateMonitor)
	b.settle()
	same := b.wanted(web)[1]
	b.changeService(web, func(s *api.Service) {
		s.UpdateStatus, s.Spec.Task.Env = nil, same.Spec.Env // return to the spec that worked
		s.Spec.Task.Secrets[0].OnChange, s.Spec.Task.Secrets[0].Signal = api.OnChange_ON_CHANGE_NONE, ""
	})
	b.settle()
	if x := b.wanted(web)[1]; x.Id != same.Id || x.Spec.Secrets[0].Signal != "" {
		t.Errorf("with on-change=none: %v", x)
	}

	old := b.wanted(web)[1]
	b.changeNode(old.NodeId, func(n *api.Node) { n.Description.ApplyVersion = warden.OldestVersion - 1 })
	b.settle()
	rotate()
	if x := b.s.View().Task(old.Id); x.DesiredState != api.TaskState_TASK_RUNNING || x.Spec.Secrets[0].Version != 5 {
		t.Errorf("on a node of an older version: %v", x)
	}
}

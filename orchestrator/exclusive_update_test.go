package orchestrator_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// This file has the tests of services that become exclusive while they have tasks.

func (b *bed) wantUpdate(service string, state api.UpdateState, message string) {
	b.t.Helper()
	got := b.s.View().Service(service).GetUpdateStatus()
	if got.GetState() != state || !strings.Contains(got.GetMessage(), message) {
		b.t.Fatalf("the update is %v with %q, want %v with %q", got.GetState(), got.GetMessage(), state, message)
	}
}

// The earlier version would start beside the task on the node that is cut off.
func TestFailedUpdateStaysExclusive(t *testing.T) {
	for _, action := range []api.FailureAction{api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_ROLLBACK} {
		t.Run(action.String(), func(t *testing.T) {
			b, db, a := oneWriter(t, onSharedFolder, func(s *api.Service) { s.Spec.Update = &api.UpdatePolicy{FailureAction: action} })
			b.changeService(db, exclusive)
			b.pass(time.Second)
			b.cut(a)
			b.pass(warden.UpdateDeadline)
			b.pass(time.Minute)
			b.want(db, "1:pending 1:running!@a")
			b.wantUpdate(db, api.UpdateState_UPDATE_PAUSED, "the earlier version is not exclusive")
			b.confirmOff(a)
			b.pass(time.Second)
			b.wantHosts(db, "b")
		})
	}
}

// The new task of the first slot waits for the old task of the second.
func TestUpdateToExclusiveStopsAllWritersOfAFolder(t *testing.T) {
	for name, mount := range map[string]func(*api.Service){"a bind mount": onSharedFolder, "a volume": withVolume} {
		t.Run(name, func(t *testing.T) {
			b, _ := exclusiveBed(t, "a")
			db := b.service("db", 3, mount)
			b.settle()
			b.runAll(db)
			b.pass(time.Minute)
			b.changeService(db, exclusive)
			for range 3 {
				b.pass(time.Second)
				b.stopAll(db)
			}
			b.pass(time.Second)
			b.want(db, "1:assigned@a 1:shutdown@a 2:pending 2:shutdown@a 3:pending 3:shutdown@a")
			b.report(b.wanted(db)[0], api.TaskState_TASK_RUNNING)
			b.pass(time.Minute)
			b.pass(warden.UpdateDeadline)
			b.wantUpdate(db, api.UpdateState_UPDATE_COMPLETED, "")
		})
	}
}

func TestUpdateToExclusiveReplacesTasksWithOwnVolumesOneByOne(t *testing.T) {
	b, _ := exclusiveBed(t, "a", "b")
	db := b.service("db", 2, withVolume)
	b.settle()
	b.runAll(db)
	b.pass(time.Minute)
	b.changeService(db, exclusive)
	b.pass(time.Second)
	b.pass(time.Second)
	if second := b.wanted(db)[1]; second.GetStatus().GetState() != api.TaskState_TASK_RUNNING {
		t.Errorf("the second task was replaced too: %s", b.picture(db))
	}
}

// An operator removes a stack, makes its database exclusive, and deploys it again at once.
func TestExclusiveServiceAwaitsANamesakeThatWasNotExclusive(t *testing.T) {
	b, old, _ := oneWriter(t, onSharedFolder)
	b.apply(store.Delete(b.s.View().Service(old)))
	b.settle()
	db := b.service("db", 1, exclusive, onSharedFolder)
	b.pass(time.Second)
	b.wantWaiting(db, "waiting for the previous task to stop")
	b.stopAll(old)
	b.pass(time.Second)
	if b.wanted(db)[0].GetNodeId() == "" {
		t.Errorf("the task still waits: %s", b.picture(db))
	}
}

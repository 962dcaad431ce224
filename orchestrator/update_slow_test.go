package orchestrator_test

import (
	"testing"

	"warden"
	"warden/api"
)

// A program that ignores SIGTERM takes longer to stop than the monitor period lasts. The update
// must still watch the new task.
func TestUpdateWatchesTheSuccessorOfASlowTask(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1, func(s *api.Service) {
		s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, Order: api.UpdateOrder_UPDATE_ORDER_STOP_FIRST}
	})
	b.settle()
	b.runAll(web)
	b.steady()
	b.update(web)
	b.settle()
	b.now = b.now.Add(2 * warden.UpdateMonitor)
	b.settle()
	b.stopAll(web)
	b.settle()
	b.wantRolled(web, "assigned*")
	b.report(b.wanted(web)[0], api.TaskState_TASK_FAILED)
	b.settle()
	if got := b.status(web).State; got != api.UpdateState_UPDATE_PAUSED {
		t.Errorf("the update after its only task has failed = %v, want it paused", got)
	}
}

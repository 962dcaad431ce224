package orchestrator_test

import (
	"testing"
	"time"

	"warden/api"
)

// If a bad update follows within seconds of the creation of a service, the service returns to its
// first version, unless that version has also failed.
func TestBadUpdateOfNewService(t *testing.T) {
	const pause, rollback = api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_ROLLBACK
	runs := func(b *bed, web string) { b.runAll(web) }
	starts := func(*bed, string) {}
	fails := func(b *bed, web string) {
		for _, x := range b.wanted(web) {
			b.report(x, api.TaskState_TASK_FAILED)
		}
	}
	rollsBack := func(b *bed, web string) {
		b.runAll(web)
		b.bad(web, time.Second, api.TaskState_TASK_FAILED)
	}
	for _, test := range []struct {
		name   string
		action api.FailureAction
		first  func(b *bed, service string) // plays the first version before the update
		want   api.UpdateState
		back   bool // all tasks run the first version in the end
	}{
		{"runs", rollback, runs, api.UpdateState_UPDATE_ROLLED_BACK, true},
		{"is still starting", rollback, starts, api.UpdateState_UPDATE_ROLLED_BACK, true},
		{"is being rolled back to", rollback, rollsBack, api.UpdateState_UPDATE_ROLLED_BACK, true},
		{"runs, and updates pause", pause, runs, api.UpdateState_UPDATE_PAUSED, true},
		{"fails", rollback, fails, api.UpdateState_UPDATE_UPDATING, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := newBed(t)
			b.node("a", b.token)
			web := b.service("web", 2, func(s *api.Service) { s.Spec.Update = &api.UpdatePolicy{Parallelism: 1, FailureAction: test.action} })
			b.settle()
			test.first(b, web)
			b.now = b.now.Add(time.Second)
			b.settle()
			b.update(web)
			for range 30 {
				b.settle()
				b.act(web, crashes)
				b.now = b.now.Add(time.Second)
			}
			b.settle()
			back := 0
			for _, x := range b.wanted(web) {
				if x.Serves() && len(x.Spec.Env) == 0 {
					back++
				}
			}
			if got := b.status(web).State; got != test.want || (back == 2) != test.back {
				t.Errorf("the update is %v and %d tasks run the first version, want %v and all: %v", got, back, test.want, test.back)
			}
		})
	}
}

package orchestrator_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
)

func TestLargeServiceReachesEachNodeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for i := range 12 {
			r.node(fmt.Sprint("w", i))
		}
		r.quiet()
		id := r.service("web", 1200)
		r.quiet()
		assignments := map[string]bool{}
		for _, task := range r.store.View().TasksByService(id) {
			assignments[fmt.Sprint(task.NodeId, task.Meta.Index)] = true
		}
		if len(assignments) != 12 {
			t.Errorf("12 nodes got their tasks in %d steps, want one each", len(assignments))
		}
	})
}

// A further node changes the reason of every waiting task. The tasks get the new text in portions.
func TestWaitingTasksAreRewordedInPortions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.node("w1")
		id := r.service("web", 1200, func(s *api.Service) { s.Spec.Task.Constraints = []string{"node.hostname==none"} })
		r.quiet()
		r.node("w2")
		for _, want := range []int{2, 1} {
			time.Sleep(700 * time.Millisecond)
			texts := map[string]int{}
			for _, task := range r.store.View().TasksByService(id) {
				texts[task.Status.Message]++
			}
			if len(texts) != want {
				t.Errorf("the reasons are %v, want %d different ones", texts, want)
			}
		}
	})
}

// After a failover all nodes are unknown and then ready, which changes nothing for running tasks.
func TestReturningNodeCausesNoPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		node, id := r.node("w1"), r.service("web", 1)
		r.quiet()
		r.report(id, api.TaskState_TASK_ASSIGNED, api.TaskState_TASK_RUNNING)
		time.Sleep(time.Minute)
		var before, after api.ManagerFacts
		r.counts.Facts(&before)
		for _, l := range []api.Liveness{api.Liveness_LIVENESS_UNKNOWN, api.Liveness_LIVENESS_READY} {
			r.alive(node, l)
			r.quiet()
		}
		if r.counts.Facts(&after); after.Rounds.Count != before.Rounds.Count {
			t.Errorf("the node caused %d passes, want none", after.Rounds.Count-before.Rounds.Count)
		}
	})
}

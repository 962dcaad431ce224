package agent_test

import (
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/store"
)

// The leader learns that a node is about to leave while its tasks are stopping, and that it has
// left once they are gone.
func TestLeave(t *testing.T) {
	var running *api.Task
	c := newCluster(t, func(c *cluster) []*api.Object {
		running = c.task("stubborn")
		return []*api.Object{store.Wrap(running)}
	})
	c.run()
	c.awaitState(running.Id, api.TaskState_TASK_RUNNING)
	if told, err := c.agent.Leave(t.Context()); !told || err != nil {
		t.Fatalf("Leave() = %v, %v, want true", told, err)
	}
	if got := c.store.View().Task(running.Id).GetStatus().GetState(); got != api.TaskState_TASK_RUNNING {
		t.Errorf("its task was reported as %s: a service that does not replace what ends would lose it", got.Word())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.claims) != 2 {
		t.Fatalf("the leader was told %v, want two claims", c.claims)
	}
	if first := c.claims[0]; !first.Leaving || first.SeenNs == 0 || first.NodeId != c.node.Id {
		t.Errorf("the first claim = %v, want a node that is about to leave", first)
	}
	if last := c.claims[1]; !last.Leaving || last.SeenNs != 0 {
		t.Errorf("the last claim = %v, want a node that has left", last)
	}
}

// A leaving node starts no task that is assigned before the leader knows of the departure. Such an
// assignment must not break the session, which still has to carry the notice of departure.
func TestLeaveTakesNothingNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		h.start()
		stream, err := assign(t, <-h.clients, &api.AssignmentSet{Sequence: 1, Complete: true, PutTasks: []*api.Task{put("stubborn", 'a')}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		left := make(chan bool, 1)
		start := time.Now()
		go func() {
			told, err := h.Leave(t.Context())
			if err != nil {
				t.Error(err)
			}
			left <- told
		}()
		synctest.Wait()
		if err := push(stream, &api.AssignmentSet{Sequence: 2, PutTasks: []*api.Task{put("host", 'b')}}); err != nil {
			t.Errorf("a set for a node that leaves = %v, want an acknowledgement", err)
		}
		if told := <-left; told { // like an older manager, this test never confirms
			t.Error("Leave() = true, and nobody has confirmed it")
		}
		// 2 s for the stubborn task, 3 s for the manager
		if took := time.Since(start); took != 5*time.Second {
			t.Errorf("it took %v, want 5 s", took)
		}
		if h.exec.starts() != 1 {
			t.Errorf("%d tasks were started, want 1", h.exec.starts())
		}
	})
}

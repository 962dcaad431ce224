package feed

import (
	"testing"

	"warden/api"
	"warden/network"
	"warden/store"
)

// TestLargeUpdates checks updates of several pieces, and that FarBehind announces them.
func TestLargeUpdates(t *testing.T) {
	l := newLarge(200, largeNodes) // Each network has 20,000 tasks.
	l.feed.take(store.Changes{Resync: true})
	tasks := l.Tasks()
	f, state := l.feed.Follow(tasks[0].NodeId, "a", nil, func() {}), new(network.State)
	defer f.Close()
	check := func(what string, far bool) {
		t.Helper()
		if got := f.FarBehind(); got != far {
			t.Errorf("%s: FarBehind() = %t, want %t", what, got, far)
		}
		drain(t, f, state)
		for id, sum := range state.Greeting().GetSums() {
			if string(sum) != string(l.feed.world.scopes[id].sum[:]) {
				t.Errorf("%s: the node's copy of scope %s differs from the manager's", what, id)
			}
		}
		if len(state.Scopes) != len(f.follows) {
			t.Errorf("%s: the node has %d scopes, want %d", what, len(state.Scopes), len(f.follows))
		}
	}
	stop := func(tasks []*api.Task) {
		for _, task := range tasks {
			l.put(&api.Task{Id: task.Id, Meta: &api.Meta{Version: 2}, ServiceId: task.ServiceId, NodeId: task.NodeId, Spec: task.Spec, Address: task.Address,
				DesiredState: api.TaskState_TASK_SHUTDOWN, Status: task.Status})
		}
		l.publish()
	}
	check("the first state", true)
	stop(tasks[:1])
	check("one change", false)
	stop(tasks[1:])
	check("a change of all tasks", true)
}

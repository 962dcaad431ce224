package feed

import (
	"testing"

	"warden/api"
)

// The feed compares lists by their pointers, so a needless copy would cost a pass for each node.
func TestAListIsReplacedOnlyIfItChanges(t *testing.T) {
	task := &backend{entry: &api.TaskEndpoint{TaskId: "a"}}
	l := (*list)(nil).updated([]*backend{task})
	if got := l.updated([]*backend{{outdated: true}}); got != l {
		t.Errorf("updated(an outdated task) = %v, want the same list", got)
	}
	task.outdated = true
	if got := l.updated(nil); len(got.tasks) != 0 || len(l.tasks) != 1 {
		t.Errorf("after the task has ended, the new list has %d tasks and the old one %d, want 0 and 1", len(got.tasks), len(l.tasks))
	}
}

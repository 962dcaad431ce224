package dispatcher

import (
	"testing"

	"warden/api"
)

// A further report about a running task counts as news only if the task's readiness, the reason for
// it, or the versions of its secrets have changed.
func TestNews(t *testing.T) {
	last := &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Message: "running"}
	for _, c := range []struct {
		change func(*api.TaskStatus)
		news   bool
	}{
		{func(s *api.TaskStatus) { s.Message = "adopted" }, false},
		{func(s *api.TaskStatus) { s.Ready = true }, true},
		{func(s *api.TaskStatus) { s.Refreshes = 1 }, true},
		{func(s *api.TaskStatus) { s.Error = "nothing listens on port 99/tcp" }, true},
		{func(s *api.TaskStatus) { s.State = api.TaskState_TASK_STARTING; s.Error = "late" }, false},
	} {
		s := api.Clone(last)
		if c.change(s); isNews(s, last) != c.news {
			t.Errorf("isNews(%v) = %v, want %v", s, !c.news, c.news)
		}
	}
}

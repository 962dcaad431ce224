package agent

import (
	"context"

	"warden/api"
)

// ListTasks returns the tasks that have not ended. A manager that was restored from a backup asks
// for them, because its records are outdated.
func (s *session) ListTasks(context.Context, *api.ListTasksRequest) (*api.ListTasksReply, error) {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	reply := &api.ListTasksReply{}
	for _, t := range s.a.tasks {
		if t.status.GetState().Ended() {
			continue
		}
		live := &api.LiveTask{Id: t.id}
		if t.record != nil {
			live.Name, live.VersionSum = t.record.Name(), t.record.VersionSum()
		}
		reply.Tasks = append(reply.Tasks, live)
	}
	return reply, nil
}

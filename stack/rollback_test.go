package stack

import (
	"testing"

	"warden/api"
)

// A rollback must not run an old migration again, even if the migration is an ordinary service.
func TestRunsOnce(t *testing.T) {
	const never, onFailure = api.RestartCondition_RESTART_NONE, api.RestartCondition_RESTART_ON_FAILURE
	const complete, failed = api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED
	const running, shutdown = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	for name, c := range map[string]struct {
		restart      api.RestartCondition
		earlier, now api.TaskState
		want         bool
	}{
		"a migration that has failed":            {never, complete, failed, true},
		"a migration that is at work":            {onFailure, complete, running, true},
		"a migration whose old task is gone":     {never, 0, running, true},
		"a server that restarts after a failure": {onFailure, failed, running, false},
		"a server that never restarts":           {never, shutdown, failed, false},
	} {
		s := &api.Service{SpecVersion: 2, Spec: &api.ServiceSpec{Task: &api.TaskSpec{Restart: c.restart}}}
		var tasks []*api.Object
		for i, state := range []api.TaskState{c.earlier, c.now} {
			task := &api.Task{SpecVersion: uint64(i + 1), Status: &api.TaskStatus{State: state}}
			tasks = append(tasks, &api.Object{Of: &api.Object_Task{Task: task}})
		}
		if got := runsOnce(s, tasks); got != c.want {
			t.Errorf("runsOnce(%s) = %t, want %t", name, got, c.want)
		}
	}
}

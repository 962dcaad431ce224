package convergence_test

import (
	"testing"
	"time"

	"warden/api"
	"warden/convergence"
)

// Failures says how many tasks fail, how often and why. It is empty for a task that waits for a
// node, has recovered or has completed its job.
func TestFailures(t *testing.T) {
	const run, stop = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	const pending, failed, complete = api.TaskState_TASK_PENDING, api.TaskState_TASK_FAILED, api.TaskState_TASK_COMPLETE
	task := func(desired, state api.TaskState, restarts uint32, code int32, age time.Duration) *api.Task {
		at := start.Add(-age).UnixNano()
		return &api.Task{ServiceName: "web", Slot: 1, DesiredState: desired, Restarts: restarts, RunningNs: at, Meta: &api.Meta{CreatedNs: at},
			Status: &api.TaskStatus{State: state, ExitCode: code}}
	}
	first, second := task(stop, failed, 0, 1, 3*time.Hour), task(stop, failed, 1, 3, 2*time.Hour)
	const twice = "the only task fails; web.1 has failed 2 times in a row: exit code 3"
	for name, test := range map[string]struct {
		tasks []*api.Task
		want  string
	}{
		"waits for a node":    {[]*api.Task{task(run, pending, 0, 0, 0)}, ""},
		"waits for a restart": {[]*api.Task{first, second, task(run, pending, 2, 0, 0)}, twice},
		"has just restarted":  {[]*api.Task{first, second, task(run, run, 2, 0, time.Second)}, twice},
		"has recovered":       {[]*api.Task{first, second, task(run, run, 2, 0, time.Hour)}, ""},
		"job has completed":   {[]*api.Task{first, task(run, complete, 1, 0, 0)}, ""},
		"is not restarted":    {[]*api.Task{task(run, failed, 0, 7, 0)}, "the only task fails; web.1 has failed once: exit code 7"},
		"one of two": {[]*api.Task{task(run, failed, 0, 7, 0), task(run, run, 0, 0, 0)},
			"1 of 2 tasks fails; web.1 has failed once: exit code 7"},
		"two of two": {[]*api.Task{task(run, failed, 0, 7, 0), task(run, failed, 0, 7, 0)},
			"2 of 2 tasks fail; web.1 has failed once: exit code 7"},
		"ends too soon": {[]*api.Task{task(stop, complete, 0, 0, time.Second), task(run, pending, 1, 0, 0)},
			"the only task fails; web.1 has failed once: its program ends too soon, with exit code 0"},
	} {
		if got := convergence.Failures(listed(nil, test.tasks...), start); got != test.want {
			t.Errorf("%s: Failures() = %q, want %q", name, got, test.want)
		}
	}
}

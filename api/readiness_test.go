package api_test

import (
	"testing"

	"warden/api"
)

// A task is ready if it runs, is meant to run, and is neither unhealthy nor on a silent node. A
// completed task, an exited container and a task that pauses after a success are not wanted.
func TestReadinessOf(t *testing.T) {
	const now = 100
	task := func(state api.TaskState, change func(*api.Task)) *api.Task {
		t := &api.Task{DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: state}}
		if change != nil {
			change(t)
		}
		return t
	}
	const runs, waits = api.TaskState_TASK_RUNNING, api.TaskState_TASK_PENDING
	for name, c := range map[string]struct {
		task          *api.Task
		container     bool
		wanted, ready uint64
	}{
		"runs":                          {task: task(runs, nil), wanted: 1, ready: 1},
		"runs an old spec":              {task: task(runs, func(t *api.Task) { t.Spec = &api.TaskSpec{Image: "old"} }), wanted: 1, ready: 1},
		"is unhealthy":                  {task: task(runs, func(t *api.Task) { t.Status.Health = api.Health_HEALTH_UNHEALTHY }), wanted: 1},
		"has a silent node":             {task: task(runs, func(t *api.Task) { t.AbsentSinceNs = 1 }), wanted: 1},
		"was told to stop":              {task: task(runs, func(t *api.Task) { t.DesiredState = api.TaskState_TASK_SHUTDOWN }), wanted: 1},
		"has failed":                    {task: task(api.TaskState_TASK_FAILED, nil), wanted: 1},
		"has completed":                 {task: task(api.TaskState_TASK_COMPLETE, nil)},
		"is an exited container":        {task: task(api.TaskState_TASK_FAILED, nil), container: true},
		"follows a failure":             {task: task(waits, func(t *api.Task) { t.StartAfterNs, t.Restarts = now+1, 1 }), wanted: 1},
		"pauses after a success":        {task: task(waits, func(t *api.Task) { t.StartAfterNs = now + 1 })},
		"finds no node after its pause": {task: task(waits, func(t *api.Task) { t.StartAfterNs = now }), wanted: 1},
	} {
		s := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, Task: &api.TaskSpec{Restart: api.RestartCondition_RESTART_NONE}}}
		if c.container {
			s.Spec.Run = &api.Run{}
		}
		if got := api.ReadinessOf(s, []*api.Task{c.task}, now); got.Wanted != c.wanted || got.Ready != c.ready {
			t.Errorf("ReadinessOf(a task that %s) = %v, want %d wanted and %d ready", name, got, c.wanted, c.ready)
		}
	}
}

// Service.Nodes does not count the nodes that are down, but their tasks are still wanted.
func TestGlobalServiceWantsTheTasksOfSilentNodes(t *testing.T) {
	s := &api.Service{Spec: &api.ServiceSpec{Mode: api.ServiceMode_SERVICE_MODE_GLOBAL, Task: &api.TaskSpec{}}}
	absent := &api.Task{DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}, AbsentSinceNs: 1}
	for want, tasks := range map[uint64][]*api.Task{1: nil, 2: {absent, absent}} {
		if got := api.ReadinessOf(s, tasks, 100); got.Wanted != want || got.Ready != 0 {
			t.Errorf("ReadinessOf(%d tasks on silent nodes) = %v, want %d wanted and none ready", len(tasks), got, want)
		}
	}
}

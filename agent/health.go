package agent

import (
	"context"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/executor"
)

// healthOf returns what is known of the health of a task.
func healthOf(e executor.Task) (known executor.Health) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = e.Health(ended, func(h executor.Health) { known = h }) // check comes back to an error
	return known
}

// check has the health of the running task checked until ctx ends, or the task is told to stop.
func (t *task) check(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	settled := onClose(ctx, t.stop, cancel)
	defer settled()
	defer cancel()
	t.insist(ctx, "checking the health of a task", func() error { return t.exec.Health(ctx, t.feel) })
}

// feel takes over what the checks of the task say.
func (t *task) feel(h executor.Health) {
	t.a.mu.Lock()
	t.health = h
	if h.State == executor.HealthUnhealthy && !t.isIll {
		t.isIll = true
		close(t.ill)
		t.a.cfg.Logger.Warn("task is unhealthy", "task_id", t.id, "reason", h.Failure)
	}
	t.a.mu.Unlock()
	if h.State == executor.HealthHealthy {
		t.set(api.TaskState_TASK_RUNNING, "running", "")
	}
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	t.retell()
}

// serves reports whether the network may lead connections to the task. A health check decides alone;
// without one, the ports on which the task listens decide. Called with Agent.mu held.
func (t *task) serves() bool {
	if t.health.State == executor.HealthUnchecked {
		return t.listening.GetReady()
	}
	return t.listening != nil && t.health.State == executor.HealthHealthy
}

// problem says what is wrong with a task that runs. Called with Agent.mu held.
func (t *task) problem() string {
	switch {
	case t.isIll:
		return t.illness()
	case t.health.Failure != "":
		return reportable(t.health.Failure)
	case t.stale != "":
		return t.stale
	}
	return t.silence()
}

func (t *task) illness() string { return reportable("unhealthy: " + t.health.Failure) }

// retell tells the managers what has changed of a task that runs, or is about to be healthy for the first time. Called with Agent.mu held.
func (t *task) retell() {
	state := t.status.GetState()
	if state != api.TaskState_TASK_RUNNING && (state != api.TaskState_TASK_STARTING || t.health.State == executor.HealthUnchecked) {
		return
	}
	status := api.Clone(t.status)
	status.Error, status.Refreshes, status.Health = t.problem(), t.refreshes, api.Health(t.health.State)
	status.Ready = t.serves() && state == api.TaskState_TASK_RUNNING
	if state == api.TaskState_TASK_STARTING {
		status.Message = "waiting for its health check to succeed"
	} else {
		status.Silent = t.listening.GetSilent()
	}
	if !proto.Equal(status, t.status) {
		t.status = status
		t.a.tell(t)
	}
}

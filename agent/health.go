package agent

import (
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/executor"
)

// healthOf returns the last known health of a task, without waiting for a check.
func healthOf(e executor.Task) (known executor.Health) {
	_ = e.Health(atOnce, func(h executor.Health) { known = h }) // task.check retries after an error
	return known
}

// check runs the health checks of the running task until ctx ends or the task is told to stop.
func (t *task) check(ctx context.Context) {
	ctx, cancel := t.untilStop(ctx)
	defer cancel()
	t.insist(ctx, "checking the health of a task", func() error { return t.exec.Health(ctx, t.feel) })
}

// feel records a result of the task's health checks, and reports any change to the managers.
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

// serves reports whether the network may route connections to the task. If the task has a health
// check, only that check decides. Otherwise the ports on which the task listens decide. The caller
// holds Agent.mu.
func (t *task) serves() bool {
	if t.health.State == executor.HealthUnchecked {
		return t.listening.GetReady()
	}
	return t.listening != nil && t.health.State == executor.HealthHealthy
}

// problem describes what is wrong with a running task, or returns "". The caller holds Agent.mu.
func (t *task) problem() string {
	switch {
	case t.isIll:
		return t.illness()
	case len(t.silentServers) > 0: // This may be why a health check fails.
		return reportable("the share server " + strings.Join(t.silentServers, ", ") + " does not answer")
	case t.health.Failure != "":
		return reportable(t.health.Failure)
	case t.stale != "":
		return t.stale
	case t.reload.failure.Reason != "" && t.refreshes < t.reload.placed:
		return "its reload command has failed for new versions of its secrets and configs"
	case t.unrenewed != "":
		return t.unrenewed
	}
	return t.silence()
}

func (t *task) illness() string { return reportable("unhealthy: " + t.health.Failure) }

// retell recomputes the task's status and reports it to the managers if it has changed. It applies
// only to a task that is running or is waiting for its first successful health check. The caller
// holds Agent.mu.
func (t *task) retell() {
	state := t.status.GetState()
	if state != api.TaskState_TASK_RUNNING && (state != api.TaskState_TASK_STARTING || t.health.State == executor.HealthUnchecked) {
		return
	}
	status := api.Clone(t.status)
	status.Error, status.Refreshes, status.Health = t.problem(), t.refreshes, api.Health(t.health.State)
	status.Ready, status.Exposed = t.serves() && state == api.TaskState_TASK_RUNNING, t.exposed
	status.ImageCommand, status.Reloading = imageCommand(t.exec), t.reloading(state)
	if state == api.TaskState_TASK_STARTING {
		status.Message = "waiting for its health check to succeed"
	} else {
		status.Silent, status.SilentServers, status.Pull = t.listening.GetSilent(), t.silentServers, t.pull.result
		status.Ipv6 = t.listening.GetIpv6()
	}
	if !proto.Equal(status, t.status) {
		t.status = status
		t.a.tell(t)
	}
}

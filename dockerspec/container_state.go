package dockerspec

import (
	"cmp"
	"fmt"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"

	"warden/api"
)

// Docker's exit codes for containers whose program has not given one.
const (
	exitNotStarted = 128
	exitUnknown    = 255
)

// ContainerState shows the state of a container whose newest task is t. t is nil if the container
// was never started. Error says why a task waits for a node, or has failed without an exit code.
func ContainerState(service *api.Service, t *api.Task) container.State {
	st := t.GetStatus()
	state := container.State{Status: ContainerPhase(service, t), ExitCode: exitCode(t),
		StartedAt: timeOf(startedNs(t)).Format(time.RFC3339Nano), FinishedAt: timeOf(endedNs(t)).Format(time.RFC3339Nano)}
	state.Restarting = state.Status == container.StateRestarting
	state.Running = state.Restarting || state.Status == container.StateRunning
	if why := taskStatus(t, nil).Err; why != nonZeroExit(st.GetExitCode()) && state.Status != container.StateRunning {
		state.Error = why
	}
	if health := healthOf(t); health != container.NoHealthcheck {
		state.Health = &container.Health{Status: health, Log: []*container.HealthcheckResult{}}
	}
	return state
}

// ContainerPhase returns the Status of ContainerState, at a fraction of the cost.
func ContainerPhase(service *api.Service, t *api.Task) container.ContainerState {
	switch st := t.GetStatus(); {
	case st.GetState().Ended():
		return container.StateExited
	// The program of a task with a health check runs before the task counts as running.
	case st.GetState() == api.TaskState_TASK_RUNNING, st.GetHealth() != api.Health_HEALTH_UNSPECIFIED:
		return container.StateRunning
	case t.GetStartAfterNs() != 0 && service.GetSpec().GetRun() != nil:
		return container.StateRestarting
	}
	return container.StateCreated
}

func exitCode(t *api.Task) int {
	switch st := t.GetStatus(); {
	case st.GetExitCode() != 0, !st.GetState().Ended(), st.GetState() == api.TaskState_TASK_COMPLETE, st.GetState() == api.TaskState_TASK_SHUTDOWN:
		return int(st.GetExitCode())
	case startedNs(t) == 0 && st.GetState() != api.TaskState_TASK_ORPHANED:
		return exitNotStarted
	}
	return exitUnknown
}

// HasStarted reports whether the task's program has run, so that the task may have a log.
func HasStarted(t *api.Task) bool {
	return startedNs(t) != 0 || t.GetStatus().GetState() == api.TaskState_TASK_RUNNING
}

// startedNs returns when the task's program started, or 0 if it has not.
func startedNs(t *api.Task) int64 {
	st := t.GetStatus()
	if st.GetHealth() == api.Health_HEALTH_UNSPECIFIED && (t.GetRunningNs() != 0 || st.GetState() != api.TaskState_TASK_COMPLETE && st.GetExitCode() == 0) {
		return t.GetRunningNs()
	}
	// The program has run, but perhaps without a report of the state running.
	var ns int64
	for _, s := range t.GetStates() {
		if s.GetState() <= api.TaskState_TASK_STARTING {
			ns = s.GetTimeNs()
		}
	}
	return cmp.Or(ns, t.GetMeta().GetCreatedNs())
}

// endedNs returns when the task ended, or 0 if it has not.
func endedNs(t *api.Task) int64 {
	if !t.GetStatus().GetState().Ended() {
		return 0
	}
	if states := t.GetStates(); len(states) > 0 { // These times come from one clock.
		return states[len(states)-1].GetTimeNs()
	}
	return cmp.Or(t.GetStatus().GetTimeNs(), t.GetMeta().GetUpdatedNs())
}

func healthOf(t *api.Task) container.HealthStatus {
	return cmp.Or(container.HealthStatus(t.GetStatus().GetHealth().Word()), container.NoHealthcheck)
}

// statusText returns the column STATUS of `docker ps`.
func (c Container) statusText(phase container.ContainerState, now time.Time) string {
	since := func(ns int64) string { return units.HumanDuration(now.Sub(timeOf(ns))) }
	switch phase {
	case container.StateExited:
		return fmt.Sprintf("Exited (%d) %s ago", exitCode(c.Task), since(endedNs(c.Task)))
	case container.StateRestarting:
		return fmt.Sprintf("Restarting (%d) %s ago", exitCode(c.Previous), since(c.Task.GetMeta().GetCreatedNs()))
	case container.StateCreated:
		return "Created"
	}
	up := "Up " + since(cmp.Or(startedNs(c.Task), c.Task.GetMeta().GetCreatedNs()))
	switch health := healthOf(c.Task); health {
	case container.NoHealthcheck:
		return up
	case container.Starting:
		return up + " (health: starting)"
	default:
		return up + " (" + string(health) + ")"
	}
}

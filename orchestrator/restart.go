package orchestrator

import (
	"time"

	"warden"
	"warden/api"
)

// again says how an ended task is replaced.
type again struct {
	after    int64  // not before this command time
	row      uint32 // the new one comes after so many that failed in a row
	attempts uint32 // with a restart window: so many restarts since the time below
	since    int64
}

// restart says whether and how the ended task is replaced. spec is the service's.
func restart(spec *api.TaskSpec, t *api.Task) (next again, ok bool) {
	if t.CutOff() { // no fault of the task, as if its node had been down. The delay bounds what a node that keeps saying so adds to the log
		return again{after: t.GetMeta().GetUpdatedNs() + int64(warden.UpdateMonitor), row: t.GetRestarts(), attempts: t.GetAttempts(), since: t.GetAttemptsSinceNs()}, true
	}
	switch spec.GetRestart() {
	case api.RestartCondition_RESTART_NONE:
		return again{}, false
	case api.RestartCondition_RESTART_ON_FAILURE:
		if t.GetStatus().GetState() == api.TaskState_TASK_COMPLETE && t.GetStatus().GetExitCode() == 0 {
			return again{}, false
		}
	}
	ended, row, base := t.GetMeta().GetUpdatedNs(), t.GetRestarts(), time.Duration(spec.GetRestartDelayNs())
	if worked(spec, t) {
		return again{after: ended + int64(backOff(base, 0))}, true
	}
	if ran(t) > warden.RestartDelayMax { // the time that it took to start does not count: a large image that is damaged may take longer to download
		row = 0
	}
	next = again{after: ended + int64(backOff(base, row)), row: row + 1}
	counted, window := row, spec.GetRestartWindowNs()
	if window > 0 {
		if next.attempts, next.since = t.GetAttempts(), t.GetAttemptsSinceNs(); next.since == 0 || ended-next.since > window {
			next.attempts, next.since = 0, ended
		}
		counted = next.attempts
		next.attempts++
	}
	if most := spec.GetRestartAttemptsMax(); most > 0 && counted >= most {
		return again{}, false
	}
	return next, true
}

// backOff returns the delay after row ends before this one. A base beyond RestartDelayMax does not grow. One below RestartDelayMin holds for the first
// restart alone: the log has seven entries for each start, and a base of a nanosecond would have to double thirty times to slow that down.
func backOff(base time.Duration, row uint32) time.Duration {
	if base <= 0 {
		base = warden.RestartDelayMin
	}
	most := max(base, warden.RestartDelayMax)
	for range row {
		if base >= most {
			break
		}
		base = max(2*base, warden.RestartDelayMin)
	}
	return min(base, most)
}

// ran returns for how long the ended task ran; 0 where nobody saw it run.
func ran(t *api.Task) time.Duration {
	if t.GetRunningNs() == 0 {
		return 0
	}
	return time.Duration(t.GetMeta().GetUpdatedNs() - t.GetRunningNs())
}

// worked reports whether the task ended as a job does, and not as a server that crashes: with exit code 0, once it had run for as long as a
// server must to count as up. Where the service waits longer than that between two runs, a job may take as little as it likes.
func worked(spec *api.TaskSpec, t *api.Task) bool {
	return t.GetStatus().GetState() == api.TaskState_TASK_COMPLETE && t.GetStatus().GetExitCode() == 0 &&
		max(ran(t), time.Duration(spec.GetRestartDelayNs())) >= warden.UpdateMonitor
}

// rests reports whether the task waits for its time after one that worked.
func rests(t *api.Task) bool { return waiting(t) && t.GetStartAfterNs() > 0 && t.GetRestarts() == 0 }

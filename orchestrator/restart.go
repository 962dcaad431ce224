package orchestrator

import (
	"slices"
	"time"

	"warden"
	"warden/api"
)

// again describes the replacement of an ended task.
type again struct {
	after    int64  // the earliest command time at which the new task may start
	row      uint32 // number of consecutive failures before the new task
	attempts uint32 // number of restarts in the current restart window, if there is one
	since    int64  // start of that window
}

// restart returns whether and how the ended task is replaced. spec is the service's current spec.
func restart(spec *api.TaskSpec, t *api.Task) (next again, ok bool) {
	// A task that its node ended, as in a reboot, is not at fault, just as if the node had been
	// down. The delay limits how fast a node that keeps reporting this can grow the log.
	if t.CutOff() {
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
	// Only the running time counts here. The time to start does not, because downloading a large,
	// damaged image may take longer than RestartDelayMax.
	if ran(t) > warden.RestartDelayMax {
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

// backOff returns the restart delay for a task that follows row earlier consecutive failures. The
// delay doubles from base up to RestartDelayMax, and a larger base stays constant. A base below
// RestartDelayMin applies only to the first restart. Each start adds seven entries to the log, and
// a base of one nanosecond would need thirty doublings to slow that down.
//
// A task that keeps failing thus adds at most 300 entries an hour. A task that exits with 0 every
// 5 s adds at most 5,500. The simulation in crash_test.go holds both bounds.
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

// hastened returns the start time of a restarted task, which a deploy can bring forward. after is
// the start time without a deploy, ended is the time of the last failure, and row is the number of
// consecutive failures.
//
// A deploy may have removed the cause of the failures. A delay that began before the deploy
// therefore ends with the deploy. A later delay is no longer than the time since the deploy. The
// delays thus double from their base again, while the failures still count.
func (w *want) hastened(after, ended int64, row uint32) int64 {
	deployed := w.service.GetRetriedNs()
	switch {
	case row == 0 || deployed == 0:
		return after
	case ended < deployed:
		return min(after, deployed)
	}
	base := backOff(time.Duration(w.spec.GetRestartDelayNs()), 0)
	sinceDeploy := time.Duration(ended - deployed).Truncate(time.Second)
	return min(after, ended+int64(max(base, sinceDeploy)))
}

// waitsTooLong reports whether the task waits out a delay that a deploy has ended.
func (r *reconciler) waitsTooLong(w *want, t *api.Task) bool {
	after := t.GetStartAfterNs()
	return waiting(t) && after > r.in.Now && w.hastened(after, t.GetMeta().GetCreatedNs(), t.GetRestarts()) < after
}

// endDelay lets the waiting task start at once.
func (r *reconciler) endDelay(t *api.Task) {
	t = edit(t)
	t.StartAfterNs, t.Status.Message = r.in.Now, ""
	r.starts = append(r.starts, Step{put(t)})
}

// ran returns how long the ended task ran, or 0 if it was never reported as running.
func ran(t *api.Task) time.Duration {
	if t.GetRunningNs() == 0 {
		return 0
	}
	return time.Duration(t.GetMeta().GetUpdatedNs() - t.GetRunningNs())
}

// worked reports whether the task ended like a successful job rather than like a crashing server.
// That requires exit code 0 and a running time of at least warden.UpdateMonitor. If the service's
// restart delay is at least that long, the running time does not matter.
func worked(spec *api.TaskSpec, t *api.Task) bool {
	return t.GetStatus().GetState() == api.TaskState_TASK_COMPLETE && t.GetStatus().GetExitCode() == 0 &&
		max(ran(t), time.Duration(spec.GetRestartDelayNs())) >= warden.UpdateMonitor
}

// rests reports whether the task is waiting out the restart delay after a predecessor that did its
// work, or that its node ended.
func rests(t *api.Task) bool { return waiting(t) && t.GetStartAfterNs() > 0 && t.GetRestarts() == 0 }

// rests reports whether the slot is between two runs of a periodic job, and so counts as up. A slot
// whose last task was ended by its node is down, and proves nothing about an update.
func (x *slot) rests() bool {
	return rests(x.current) && (len(x.past) == 0 || !slices.MinFunc(x.past, newest).CutOff())
}

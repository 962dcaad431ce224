package convergence

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"warden/api"
)

// A Verdict says whether a service has converged, and if not, why waiting is unlikely to help.
type Verdict string

// The verdicts. For Paused, RebalancePaused and RolledBack, the message in the service's update
// status has the cause. For the last four, the slots have the reasons.
const (
	UnderWay        Verdict = ""                 // The service may still converge without help.
	Converged       Verdict = "converged"        // All tasks are up, and no tasks are being moved.
	Paused          Verdict = "paused"           // The update is paused.
	RebalancePaused Verdict = "rebalance-paused" // Rebalancing is paused.
	RolledBack      Verdict = "rolled-back"      // The update failed and was rolled back.
	Ended           Verdict = "ended"            // Tasks have ended and are not restarted.
	Unplaced        Verdict = "unplaced"         // No node can take some of the tasks.
	Failing         Verdict = "failing"          // Tasks have failed, and their successors wait.
	// Tasks run, but nothing listens on a published port.
	NotListening Verdict = "not-listening"
)

// Progress is the result of one look at a service.
type Progress struct {
	Verdict Verdict

	// Obstacle is Ended, Unplaced, Failing or NotListening if only that keeps the tasks from coming
	// up, and UnderWay otherwise. It becomes the verdict once the tasks have been unchanged for a
	// while.
	Obstacle Verdict

	Total   int    // tasks that the service should have
	Running int    // tasks of the current spec that run or have completed
	Up      int    // slots that are up
	Slots   []Slot // the slots that have a task, in the order of the list

	// Verifying is the time until all tasks have run for the monitor time. It is 0 while some tasks
	// do not run.
	Verifying time.Duration

	// Silent lists the published ports on which nothing listens in a task that works nevertheless.
	Silent []*api.HostPort

	// Unchanged is the time since the service or one of its tasks last changed.
	Unchanged time.Duration

	// LastProgress is the time from which a caller should count a timeout for lack of progress. It
	// allows for the service's grace period, update delay and monitor time, so it can be in the
	// future.
	LastProgress time.Time

	job       bool
	monitor   time.Duration // how long a task must run to be up
	uncounted bool          // The leader may not have counted the nodes of a global service yet.
}

// A Slot is the place of one replica of a service.
type Slot struct {
	Number   uint64
	State    api.TaskState
	Outdated bool   // The task has an older spec and is still to be replaced.
	Up       bool   // The task has completed, or it serves and has run for the monitor time.
	Reason   string // why the task does not run, and why its predecessor failed
}

// AllUp reports whether the service has as many tasks up as it should have. The verdict can still
// be UnderWay, because a rollback or a rebalancing may be in progress.
func (p Progress) AllUp() bool { return p.Up >= p.Total && !p.uncounted }

// String says how many tasks run and why the others do not. It gives each reason once.
func (p Progress) String() string {
	var reasons []string
	what, seen := "run", map[string]bool{}
	for _, slot := range p.Slots {
		if slot.Outdated {
			what = "run the new version"
		}
		reason := slot.Reason
		if slot.State != api.TaskState_TASK_RUNNING {
			reason = slot.State.Word() + ": " + reason
		}
		if !slot.Up && slot.Reason != "" && !seen[reason] {
			reasons, seen[reason] = append(reasons, reason), true
		}
	}
	const noFailure = "no task has failed so far"
	why := strings.Join(reasons, "; ")
	switch {
	case p.job:
		return fmt.Sprintf("%d of %d tasks have completed: %s", p.Up, p.Total, cmp.Or(why, noFailure))
	case p.Running >= p.Total:
		return fmt.Sprintf("%d of %d tasks %s, but %s", p.Running, p.Total, what, cmp.Or(why, fmt.Sprintf("not yet for %v, or they take no connections yet", p.monitor)))
	}
	return fmt.Sprintf("%d of %d tasks %s: %s", p.Running, p.Total, what, cmp.Or(why, noFailure))
}

package status

import (
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/clients/outcome"
	"warden/store"
)

// loopMin is the number of consecutive failures that make a loop.
const loopMin = 2

// failureLoops names the services whose tasks fail again and again, even if a task is running at
// the moment. Each finding describes the first failing slot of its service. Pure.
func failureLoops(v *store.View, now time.Time) (found finding.List) {
	named := map[string]bool{} // by service ID
	for _, t := range v.PresentTasks() {
		if t.Restarts < loopMin || named[t.ServiceId] {
			continue
		}
		last := lastOfLoop(t, v.TasksBySlot(t.ServiceId, t.Slot), now)
		if last == nil {
			continue
		}
		kind, why := finding.CrashLoop, last.Reason()
		if outcome.NeverRan(last) {
			kind = finding.StartLoop
		} else if !last.Failed() {
			why = "its program ends too soon, with exit code 0"
		}
		found.Add(kind, t.ServiceName, t.Name(), t.Restarts, why)
		named[t.ServiceId] = true
	}
	return perService(found.Sorted())
}

// lastOfLoop returns the predecessor of t if their slot is in a loop at present, and nil otherwise.
// slot holds all tasks of that slot.
func lastOfLoop(t *api.Task, slot []*api.Task, now time.Time) *api.Task {
	state := t.GetStatus().GetState()
	// Other findings cover a task that has no successor, or that waits for a node.
	isRetried := t.DesiredState == api.TaskState_TASK_RUNNING && !state.Ended() && !t.Absent() && t.GetStatus().GetReasonClass() == ""
	if !isRetried {
		return nil
	}
	// The count of restarts does not prove a loop. Even after months, a task passes its count to
	// its successor when its node is drained or reboots.
	failed := failuresBefore(t, slot)
	if len(failed) < loopMin {
		return nil
	}
	if state == api.TaskState_TASK_RUNNING && now.Sub(time.Unix(0, t.RunningNs)) >= recoveryTime(failed) {
		return nil
	}
	return failed[0]
}

// failuresBefore returns the tasks that failed in a row before t, newest first. The slot's history
// may not have all of them.
func failuresBefore(t *api.Task, slot []*api.Task) (failed []*api.Task) {
	newestFirst := func(a, b *api.Task) int {
		return cmp.Or(cmp.Compare(b.Meta.GetCreatedNs(), a.Meta.GetCreatedNs()), cmp.Compare(b.Restarts, a.Restarts))
	}
	for _, past := range slices.SortedFunc(slices.Values(slot), newestFirst) {
		if past.Id == t.Id {
			continue
		}
		endedByItself := past.Failed() || past.GetStatus().GetState() == api.TaskState_TASK_COMPLETE
		if !endedByItself || len(failed) == int(t.Restarts) {
			break
		}
		failed = append(failed, past)
	}
	return failed
}

// recoveryTime returns how long a task must run to end the loop of the failed tasks: twice as long
// as any of them. The oldest one does not count, because it may have worked for a long time before
// the trouble began. After RestartDelayMax, the orchestrator forgets the failures too.
func recoveryTime(failed []*api.Task) time.Duration {
	longest := time.Duration(0)
	for _, t := range failed[:len(failed)-1] {
		if t.RunningNs != 0 {
			longest = max(longest, time.Duration(t.Meta.GetUpdatedNs()-t.RunningNs))
		}
	}
	return min(max(2*longest, warden.UpdateMonitor), warden.RestartDelayMax)
}

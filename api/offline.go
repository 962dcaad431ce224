package api

import (
	"time"

	"warden"
)

// CheckOfflineLimit returns a CodeInvalid error if ns, in nanoseconds, is too short for a zone's
// offline limit. 0 is valid and means no limit.
func CheckOfflineLimit(ns int64) error {
	if ns != 0 && ns < int64(warden.OfflineLimitMin) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the offline limit is %s, but the minimum is %s: with a shorter limit, tasks would stop when a manager restarts", time.Duration(ns), warden.OfflineLimitMin),
			"choose a longer limit, or 0 for no limit")
	}
	return nil
}

// CutOff reports whether the task's node ended the task through no fault of the task: the node
// reached its zone's offline limit, its host shut down or lost power, or its Docker Engine stopped.
// Only in these cases does a node report TASK_SHUTDOWN together with an error.
func (t *Task) CutOff() bool {
	return t.GetStatus().GetState() == TaskState_TASK_SHUTDOWN && t.GetStatus().GetError() != ""
}

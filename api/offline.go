package api

import (
	"time"

	"warden"
)

// CheckOfflineLimit refuses a limit that a zone cannot have, in nanoseconds. 0 is none. Errors: CodeInvalid.
func CheckOfflineLimit(ns int64) error {
	if ns != 0 && ns < int64(warden.OfflineLimitMin) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the offline limit is %s, but the shortest is %s: with less, tasks would end when a manager restarts", time.Duration(ns), warden.OfflineLimitMin),
			"choose a longer one, or 0 for none")
	}
	return nil
}

// CutOff reports whether the task's node stopped it at the offline limit of its zone. A node gives an error with no other shutdown.
func (t *Task) CutOff() bool {
	return t.GetStatus().GetState() == TaskState_TASK_SHUTDOWN && t.GetStatus().GetError() != ""
}

package await

import (
	"strings"
	"testing"

	"warden/api"
	"warden/convergence"
)

// The lines for a terminal have no control characters, and they fit on the screen.
func TestProgressLines(t *testing.T) {
	one := convergence.Progress{Total: 2,
		Slots: []convergence.Slot{{Number: 2, State: api.TaskState_TASK_PENDING, Reason: "exit code 1; waiting 1s\x1b[2J"}}}
	if got := strings.Join(progressLines(one, "web", 10), "\n"); strings.Contains(got, "\x1b") ||
		!strings.Contains(got, `web.2: pending   exit code 1; waiting 1s\x1b[2J`) {
		t.Errorf("progressLines() = %q, want the reason without control characters", got)
	}
	many := convergence.Progress{Total: 1000, Slots: make([]convergence.Slot, 1000)}
	for i := range many.Slots {
		many.Slots[i] = convergence.Slot{Number: uint64(i + 1), Reason: "no suitable node"}
	}
	if got := len(progressLines(many, "web", 10)); got > 10 {
		t.Errorf("progressLines(10) = %d lines, want at most 10", got)
	}
}

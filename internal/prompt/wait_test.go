package prompt

import (
	"io"
	"testing"

	"warden/test/ptytest"
)

// A process that stalls past the deadline must still notice input, or the rest of a pasted secret
// would reach the shell. A deadline of zero stands for that stall.
func TestInputIsSeenAfterTheDeadline(t *testing.T) {
	user, program := ptytest.Open(t)
	terminal := On(program, io.Discard)
	if terminal.waits(t.Context(), 0) {
		t.Fatal("waits(0) without input = true, want false")
	}
	if _, err := user.WriteString("rest\n"); err != nil {
		t.Fatal(err)
	}
	terminal.waits(t.Context(), -1) // The kernel passes the input on in the background.
	if !terminal.waits(t.Context(), 0) {
		t.Error("waits(0) with input = false, want true")
	}
}

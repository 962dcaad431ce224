package confine_test

import (
	"syscall"
	"testing"

	"warden/executor/confine"
)

// Reap collects every child of the test process, so this test must not run in parallel with others.
func TestDeprecatedReap(t *testing.T) {
	pid, err := syscall.ForkExec("/bin/sh", []string{"sh", "-c", "exit 7"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if status, err := confine.Reap(pid); err != nil || status.ExitStatus() != 7 {
		t.Errorf("Reap() = exit status %d, %v, want 7", status.ExitStatus(), err)
	}
}

package runner

import (
	"testing"
	"time"

	"warden/executor"
)

// TestLateClose checks that a client learns that its output is complete, even if the supervisor
// has taken more than restTime to clean up after the program.
func TestLateClose(t *testing.T) {
	dir := t.TempDir()
	c, err := OpenConsole(dir, Input{})
	if err != nil {
		t.Fatal(err)
	}
	done, err := Attach(t.Context(), dir, executor.Streams{})
	c.End()
	if err != nil {
		t.Fatal(err)
	}
	_ = c.attached()[0].SetWriteDeadline(time.Now().Add(-time.Second))
	c.Close()
	if err := <-done; err != nil {
		t.Errorf("the client got %v, want nil", err)
	}
}

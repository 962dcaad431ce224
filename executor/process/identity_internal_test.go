package process

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"warden"
)

// TestResumeDuringStart checks that a task whose supervisor has no child yet does not count as
// ended. The agent would never renew the identity of such a task.
func TestResumeDuringStart(t *testing.T) {
	supervisor := exec.CommandContext(t.Context(), "sleep", "1000")
	if err := supervisor.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = supervisor.Wait() })
	starting := &task{dir: t.TempDir(), pid: supervisor.Process.Pid, process: supervisor.Process}
	if err := os.WriteFile(filepath.Join(starting.dir, "identity"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := starting.ResumeIdentity(t.Context()); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("ResumeIdentity() = %v, want %s", err, warden.CodeUnavailable)
	}
}

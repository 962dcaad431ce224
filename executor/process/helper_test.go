package process_test

import (
	"os"
	"path/filepath"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
)

// TestConformanceHelper runs the conformance suite with the helper binary that the build embeds in
// the daemon. The helper runs from memory.
func TestConformanceHelper(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the process executor needs root")
	}
	helper := process.InMemory(t, process.BuildHelper(t))
	// Other tests must not fork before this point, because a child would inherit the helper's file
	// while it is open for writing.
	t.Parallel()
	conformance.Run(t, func(t *testing.T) executor.Executor {
		return openWith(t, helper, filepath.Join(t.TempDir(), "tasks"))
	}, host(true))
}

package process_test

import (
	"path/filepath"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/mounts"
	"warden/executor/process"
)

func TestHiddenPaths(t *testing.T) {
	t.Parallel()
	conformance.RunHidden(t, func(node mounts.Node) executor.Executor {
		return open(t, filepath.Join(t.TempDir(), "tasks"), process.WithNode(node))
	}, host(true))
}

func TestHiddenPathsInImages(t *testing.T) {
	t.Parallel()
	conformance.RunHidden(t, func(node mounts.Node) executor.Executor { return openImages(t, self, process.WithNode(node)) }, imageHost())
}

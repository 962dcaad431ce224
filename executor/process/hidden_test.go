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
	conformance.RunHidden(t, func(hidden []string) executor.Executor {
		return open(t, filepath.Join(t.TempDir(), "tasks"), process.WithNode(mounts.Node{Hidden: hidden}))
	}, host(true))
}

func TestHiddenPathsInImages(t *testing.T) {
	t.Parallel()
	conformance.RunHidden(t, func(hidden []string) executor.Executor {
		return openImages(t, self, process.WithNode(mounts.Node{Hidden: hidden}))
	}, imageHost())
}

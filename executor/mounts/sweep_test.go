package mounts_test

import (
	"fmt"
	"sync"
	"testing"

	"warden/executor/mounts"
	"warden/taskspec"
)

// TestSweepSparesNewVolumes checks that Sweep does not disturb a task that creates a volume.
func TestSweepSparesNewVolumes(t *testing.T) {
	needsRoot(t)
	node, task := mounts.Node{Volumes: t.TempDir() + "/volumes"}, t.TempDir()
	var sweeping sync.WaitGroup
	t.Cleanup(sweeping.Wait)
	sweeping.Go(func() { // ends with the test
		for t.Context().Err() == nil {
			if err := node.Sweep(); err != nil {
				t.Errorf("Sweep() = %v", err)
				return
			}
		}
	})
	for i := range 20 {
		all := []taskspec.Mount{{Type: taskspec.MountVolume, Source: fmt.Sprint("data", i), Target: "/data"}}
		sources, err := node.Open(t.Context(), all, task)
		if err != nil {
			t.Fatalf("Open() = %v during a sweep", err)
		}
		sources.Close()
	}
}

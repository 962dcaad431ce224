package process_test

import (
	"context"
	"path/filepath"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// TestNewVolumeWithoutUserNamespaces checks that a task can write to a new volume on a node that
// has no user namespaces. The mount point then belongs to the node's root user, who is not in the
// volume's ID mapping.
func TestNewVolumeWithoutUserNamespaces(t *testing.T) {
	t.Parallel()
	e := open(t, filepath.Join(t.TempDir(), "tasks"), process.WithoutUserNamespaces)
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image,
		Command: []string{"/bin/sh", "-c", "exec 2>&1; echo row >/data/file && cat /data/file"}}}
	spec.Mounts = []taskspec.Mount{{Type: taskspec.MountVolume, Target: "/data"}}
	task, err := e.Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	if got := firstLine(t, task); got != "row" && got != "row\n" {
		t.Errorf("the task printed %q, want row", got)
	}
}

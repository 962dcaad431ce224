package main

import (
	"os"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

// TestStartSweepsVolumes checks that a start deletes the volumes that a crash left partly created
// or partly removed, and no others.
func TestStartSweepsVolumes(t *testing.T) {
	testcluster.Root(t)
	dir := filepath.Join(t.TempDir(), "tasks")
	for _, name := range []string{".new-123", ".removing-db", "db"} {
		if err := os.MkdirAll(filepath.Join(dir, volumesDir, name, "data"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	e, err := openAuto(t, dir)
	if err != nil || !keepsImages(e) {
		t.Fatalf("newExecutor() = %T, %v", e, err)
	}
	if left, err := os.ReadDir(filepath.Join(dir, volumesDir)); err != nil || len(left) != 1 || left[0].Name() != "db" {
		t.Errorf("the start left %v, %v, want only db", left, err)
	}
}

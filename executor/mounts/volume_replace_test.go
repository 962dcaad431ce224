package mounts_test

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"warden/executor/mounts"
	"warden/taskspec"
)

// ramfs does not record when a folder was made. Without an ID, each backup of a volume there would
// keep the one before.
func TestFolderIDWithoutBirthTime(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "ramfs", 0, ""); err != nil {
		t.Skip("mounting ramfs:", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	node := mounts.Node{Volumes: filepath.Join(dir, "volumes")}
	mount := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data", Cluster: "one", Zone: "default"}
	use := func(file string) (id string) {
		open(t, node, mount).Close()
		if err := os.WriteFile(filepath.Join(node.Volumes, "data", "data", file), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		stored, err := node.Look(mount)
		if err != nil {
			t.Fatal(err)
		}
		return stored.ID
	}
	first, again := use("a"), use("b")
	if err := os.RemoveAll(filepath.Join(node.Volumes, "data")); err != nil {
		t.Fatal(err)
	}
	if other := use("a"); first == "" || again != first || other == first {
		t.Errorf("Look().ID = %q, then %q, and %q for a new folder; want only the last to differ", first, again, other)
	}
}

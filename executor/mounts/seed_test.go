package mounts_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"warden/executor/mounts"
)

func opened(t *testing.T, dir string) *os.Root {
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return root
}

// TestSeedCompletesAnInterruptedCopy fills the folder's disk in the middle of a file.
func TestSeedCompletesAnInterruptedCopy(t *testing.T) {
	needsRoot(t)
	image, folder := t.TempDir(), t.TempDir()
	files := map[string][]byte{"a": []byte("small"), "b": bytes.Repeat([]byte("x"), 1<<20), "c": []byte("last")}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(image, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := unix.Mount("t", folder, "tmpfs", 0, "size=256k"); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(folder, unix.MNT_DETACH)
	tree, err := os.Open(folder)
	if err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	t.Chdir("/") // Seed changes the working directory.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	for range 2 {
		if err := mounts.Seed(tree, opened(t, image), 0, 0, false); err == nil {
			t.Fatal("Seed(a full folder) = nil, want an error")
		}
	}
	// A task whose image has no files there does not declare the copy complete.
	if err := mounts.Seed(tree, opened(t, t.TempDir()), 0, 0, false); err != nil {
		t.Fatalf("Seed(from an empty folder) = %v", err)
	}
	if err := unix.Mount("t", folder, "", unix.MS_REMOUNT, "size=4m"); err != nil {
		t.Fatal(err)
	}
	if err := mounts.Seed(tree, opened(t, image), 0, 0, false); err != nil {
		t.Fatalf("Seed(a folder with room) = %v", err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(folder, name)); !bytes.Equal(got, want) {
			t.Errorf("the copy of %s has %d bytes (%v), want %d", name, len(got), err, len(want))
		}
	}

	// Once the copy is complete, Seed does not bring back a file that a task has deleted.
	if err := os.Remove(filepath.Join(folder, "c")); err != nil {
		t.Fatal(err)
	}
	err = mounts.Seed(tree, opened(t, image), 0, 0, false)
	if left, _ := os.ReadDir(folder); err != nil || len(left) != 2 {
		t.Errorf("Seed(a folder in use) = %v, and leaves %v; want a and b", err, left)
	}
}

func TestSeedKeepsTheStickyBit(t *testing.T) {
	needsRoot(t)
	const sticky = os.ModeDir | os.ModeSticky | 0o777
	image, folder := t.TempDir(), t.TempDir()
	tree, err := os.Open(folder)
	if err := errors.Join(err, os.Mkdir(image+"/tmp", 0o777), os.Chmod(image+"/tmp", sticky)); err != nil {
		t.Fatal(err)
	}
	defer tree.Close()
	t.Chdir("/")
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := mounts.Seed(tree, opened(t, image), 0, 0, false); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(folder + "/tmp"); err != nil || info.Mode() != sticky {
		t.Errorf("the copy of the folder is %v (%v), want the mode %v", info, err, sticky)
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/durable"
	"warden/test/testcluster"
)

// openAuto opens the executors of a node whose Docker Engine is down.
func openAuto(t *testing.T, dir string) (executor.Executor, error) {
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	return options{executor: "auto"}.newExecutor(ctx, dir, slog.New(slog.DiscardHandler))
}

// keepsImages reports whether e has both executors and an image store, and closes that store.
func keepsImages(e executor.Executor) bool {
	all, _ := e.(both)
	i, ok := all.process.(imaged)
	return ok && i.store.Close() == nil
}

// TestStartOnAFullDisk checks that a daemon that lacks inodes either does not start, or starts with
// all its abilities. With no free inode, it must delete the layer of an ended task and start.
func TestStartOnAFullDisk(t *testing.T) {
	testcluster.Root(t)
	for free := range 25 {
		dir := t.TempDir()
		if err := unix.Mount("test", dir, "tmpfs", 0, "mode=700,nr_inodes=64"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
		ballast := filepath.Join(dir, "ballast")
		err := errors.Join(os.Mkdir(filepath.Join(dir, dockerDir), 0o700), os.Mkdir(ballast, 0o700))
		task := filepath.Join(dir, warden.NewID())
		if free == 0 {
			err = errors.Join(err, os.Mkdir(task, 0o700))
		}
		for i := 0; err == nil; i++ {
			err = os.Mkdir(filepath.Join(ballast, fmt.Sprint(i)), 0o700)
		}
		for i := range free {
			os.Remove(filepath.Join(ballast, fmt.Sprint(i)))
		}
		if free == 0 {
			if err := os.Rename(ballast, filepath.Join(task, "layer")); err != nil {
				t.Fatal(err)
			}
		}
		switch e, err := openAuto(t, dir); {
		case err == nil && !keepsImages(e):
			t.Errorf("with %d free inodes, newExecutor() = %T without the process executor or its images", free, e)
		case err != nil && (free == 0 || !durable.IsFull(err) || warden.HintOf(err) == ""):
			t.Errorf("with %d free inodes, newExecutor() = %v (hint: %s)", free, err, warden.HintOf(err))
		}
	}
}

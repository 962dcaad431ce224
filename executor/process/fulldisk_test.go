package process_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// smallDisk is an executor whose state directory is a file system of its own.
type smallDisk struct{ opened }

func openSmallDisk(t *testing.T, size string) smallDisk {
	t.Helper()
	return openSmallDiskWith(t, self, size)
}

func openSmallDiskWith(t *testing.T, helper, size string, options ...process.Option) smallDisk {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("the process executor needs root")
	}
	dir := t.TempDir()
	if err := unix.Mount("test", dir, "tmpfs", 0, "mode=700,size="+size); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	options = append([]process.Option{process.WithImages(sharedImages(t)), process.WithLayerBytes(1 << 30)}, options...)
	return smallDisk{openWith(t, helper, dir, options...)}
}

// run starts a shell script in an image, with little memory for the cache of its files.
func (d smallDisk) run(t *testing.T, script string) executor.Task {
	t.Helper()
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: "debian", Network: taskspec.NetworkNone,
		Command: []string{"/bin/sh", "-c", "exec 2>&1; " + script}, LimitMemoryBytes: 32 << 20}}
	spec.Container.Confinement = taskspec.ConfinementOrdinary
	task, err := d.Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { task.Remove(context.Background()) })
	return task
}

// fill takes all free room of the disk.
func (d smallDisk) fill(t *testing.T) {
	t.Helper()
	f, err := os.Create(filepath.Join(d.dir, "ballast"))
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if f.Close(); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
}

func send(t *testing.T, task executor.Task, signal string) {
	t.Helper()
	if err := task.(executor.Signaller).Signal(t.Context(), signal); err != nil {
		t.Fatal(err)
	}
}

// TestWriteFailsOnAFullDisk checks that a write fails if the node has no room for the data, that
// the accepted data stays intact, and that the room is free again when the task has ended.
func TestWriteFailsOnAFullDisk(t *testing.T) {
	t.Parallel()
	d := openSmallDisk(t, "64m")
	for range 2 {
		task := d.run(t, `head -c 100m /dev/zero | tr '\0' x >/a; echo "zeros: $(tr -cd '\0' </a | wc -c)"
			[ $(wc -c </a) -gt 50000000 ] && rm /a && head -c 40m /dev/zero >/b`)
		exit, err := task.Wait(t.Context())
		if got := logs(t, task); err != nil || exit.Code != 0 || exit.Error != "" ||
			!strings.Contains(got, "No space left on device") || !strings.Contains(got, "zeros: 0\n") {
			t.Errorf("the task said %q and ended with %+v, %v", got, exit, err)
		}
		if _, err := os.Stat(filepath.Join(d.dir, task.ID(), "layer")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Stat(the layer of an ended task) = %v, want that it does not exist", err)
		}
	}
}

// TestLostDataEndsTheTask checks that a task ends with the reason if the kernel drops its data. The
// task allocates a file, so that its writes are accepted although somebody else has taken the room.
func TestLostDataEndsTheTask(t *testing.T) {
	t.Parallel()
	for _, then := range []string{"exit 0", "sleep 600"} {
		d := openSmallDisk(t, "128m")
		task := d.run(t, `trap "dd if=/dev/zero of=/a bs=1M count=80 conv=notrunc; `+then+`" USR1
			fallocate -l 80M /a && echo ready; while :; do sleep 0.1; done`)
		if got := firstLine(t, task); got != "ready" {
			t.Fatalf("the task said %q", got)
		}
		d.fill(t)
		// If the task's first data was not on the disk yet, the task may have ended already.
		_ = task.(executor.Signaller).Signal(t.Context(), "SIGUSR1")
		if exit, err := task.Wait(t.Context()); err != nil || !strings.Contains(exit.Error, "disk is full") {
			t.Errorf("with %q: Wait() = %+v, %v, want an error about the disk", then, exit, err)
		}
	}
}

// TestExitOnAFullDisk checks that a full disk does not change a task's exit status.
func TestExitOnAFullDisk(t *testing.T) {
	t.Parallel()
	d := openSmallDisk(t, "16m")
	task, err := d.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image,
		Command: []string{"/bin/sh", "-c", "trap 'exit 0' USR1; echo ready; while :; do sleep 0.1; done"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	if err := task.Logs(t.Context(), executor.LogOptions{Follow: true, Tail: -1}, func(executor.Line) error { return io.EOF }); err != io.EOF {
		t.Fatal(err)
	}
	d.fill(t)
	send(t, task, "SIGUSR1")
	if exit, err := task.Wait(t.Context()); err != nil || exit.Code != 0 || exit.Error != "" {
		t.Errorf("Wait() = %+v, %v, want the exit code 0", exit, err)
	}
}

// TestWriteFailsIfItsRoomWasTaken checks that a write does not succeed if somebody else has taken
// its room. The file system of the task has allocated the blocks, so it would accept the data.
func TestWriteFailsIfItsRoomWasTaken(t *testing.T) {
	t.Parallel()
	d := openSmallDisk(t, "128m")
	task := d.run(t, `trap 'dd if=/dev/zero of=/a bs=64k count=1 seek=100 conv=notrunc && echo accepted; exit' USR1
		fallocate -l 80M /a && echo ready; while :; do sleep 0.1; done`)
	if got := firstLine(t, task); got != "ready" {
		t.Fatalf("the task said %q", got)
	}
	d.fill(t)
	send(t, task, "SIGUSR1")
	exit, err := task.Wait(t.Context())
	if got := logs(t, task); err != nil || strings.Contains(got, "accepted") || !strings.Contains(exit.Error, "disk is full") {
		t.Errorf("the task said %q and ended with %+v, %v, want a failed write", got, exit, err)
	}
}

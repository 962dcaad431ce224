package docker_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/executor/docker"
	"warden/taskspec"
	"warden/test/testcluster"
)

// TestEndedTaskShedsItsLayer checks that the container of an ended task is removed. The task keeps
// its log and its exit status, also after the next daemon has adopted it.
func TestEndedTaskShedsItsLayer(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	dir := tasksDir(t)
	e := l.executor(t, dir)
	task := start(t, e, executor.Spec{Program: taskspec.Program{Image: l.base, Network: taskspec.NetworkNone,
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary},
		Command:   script(`echo one >&2; perl -e 'print "x" x 2e6' >/x; echo two; echo three; exit 3`)}})
	wait(t, task)
	read := func(task executor.Task, o executor.LogOptions) (lines []executor.Line) {
		t.Helper()
		err := task.Logs(t.Context(), o, func(l executor.Line) error {
			l.Data = slices.Clone(l.Data)
			lines = append(lines, l)
			return nil
		})
		if err != nil {
			t.Fatalf("Logs(%+v) = %v", o, err)
		}
		return lines
	}
	all := read(task, executor.LogOptions{Tail: -1})
	if len(all) != 3 {
		t.Fatalf("Logs() = %+v, want 3 lines", all)
	}
	l.awaitShedding(t, task)
	adopted, err := l.executor(t, dir).Adopt(t.Context())
	if err != nil || len(adopted) != 1 || wait(t, adopted[0]).Code != 3 {
		t.Fatalf("Adopt() = %v, %v, want the task with its exit code", adopted, err)
	}
	defer adopted[0].Remove(t.Context())
	later := slices.DeleteFunc(slices.Clone(all), func(l executor.Line) bool { return l.Time.Before(all[2].Time) })
	for o, want := range map[executor.LogOptions][]executor.Line{
		{Tail: -1}: all, {Tail: 9}: all, {Tail: 2, Follow: true}: all[1:], {Tail: 0, Follow: true}: nil, {Tail: -1, Since: all[2].Time}: later,
	} {
		for _, task := range []executor.Task{task, adopted[0]} {
			if got := read(task, o); !reflect.DeepEqual(got, want) {
				t.Errorf("Logs(%+v) = %+v, want %+v", o, got, want)
			}
		}
	}
	if folders := e.Folders(); len(folders) != 3 {
		t.Errorf("Folders() = %q, want the engine's data root too", folders)
	}
}

func (l *lab) awaitShedding(t *testing.T, task executor.Task) {
	t.Helper()
	await(t, 2*time.Minute, func() error {
		if len(l.containers(t, task.ID())) > 0 {
			return errors.New("the ended task still has its container")
		}
		return nil
	})
}

// TestSheddingOnAFullDisk checks that an ended task gives its room back on a full disk,
// although neither the engine nor the executor can write a file before that.
func TestSheddingOnAFullDisk(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("an engine of its own needs root")
	}
	testcluster.Need(t, "mkfs.ext4")
	disk := t.TempDir()
	const mount = `truncate -s 2G "$1"; mkfs.ext4 -q -m 0 -O ^has_journal "$1"; mount -o loop "$1" "$0"`
	if out, err := exec.Command("sh", "-ec", mount, disk, filepath.Join(t.TempDir(), "disk")).CombinedOutput(); err != nil {
		t.Fatalf("making a disk: %v\n%s", err, out)
	}
	t.Cleanup(func() { unix.Unmount(disk, unix.MNT_DETACH) })
	free := func() int64 {
		var fs unix.Statfs_t
		if err := unix.Statfs(disk, &fs); err != nil {
			t.Fatal(err)
		}
		return int64(fs.Bavail) * fs.Bsize
	}
	own := newEngine(t, false, "--data-root", filepath.Join(disk, "engine"))
	own.run(t)
	dir := filepath.Join(disk, "tasks")
	release := docker.HoldShedding()
	defer release()
	task := start(t, own.executor(t, dir), executor.Spec{Program: taskspec.Program{Image: own.base, Network: taskspec.NetworkNone,
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary},
		Command:   script(`echo ready; perl -e 'print "x" x 8e6' >/x; exit 3`)}})
	wait(t, task)
	ballast, err := os.Create(filepath.Join(disk, "ballast"))
	if err != nil {
		t.Fatal(err)
	}
	defer ballast.Close()
	unix.Syncfs(int(ballast.Fd()))
	for size, step := int64(0), free(); step >= 1024; step /= 2 {
		for unix.Fallocate(int(ballast.Fd()), 0, size, step) == nil {
			size += step
		}
	}
	if got := free(); got >= 1<<20 {
		t.Fatalf("%d bytes are free after the disk was filled", got)
	}
	release()
	own.awaitShedding(t, task)
	if got := firstLine(t, task); got != "ready" || free() < 4<<20 {
		t.Errorf("after the shedding, the log begins with %q and %d bytes are free, want the log and most of the 8 MB", got, free())
	}
	adopted, err := own.executor(t, dir).Adopt(t.Context())
	if err != nil || len(adopted) != 1 || wait(t, adopted[0]).Code != 3 {
		t.Errorf("Adopt() = %v, %v, want the task with its exit code", adopted, err)
	}
}

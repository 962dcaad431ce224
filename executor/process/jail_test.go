package process_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/internal/running/protection"
	"warden/internal/sensitive"
	"warden/internal/thread"
	"warden/taskspec"
)

// wantJailed checks every thread of the task's supervisor.
func wantJailed(t *testing.T, e opened, id string, capabilities uint64) {
	t.Helper()
	dir, err := os.Stat(filepath.Join(e.dir, id))
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", supervisorOf(t, id)))
	if err != nil || len(threads) < 2 {
		t.Fatalf("the supervisor has the threads %v: %v", threads, err)
	}
	for _, path := range threads {
		status, _ := os.ReadFile(path + "/status")
		root, err := os.Stat(path + "/root")
		if err != nil && path != threads[0] {
			continue // a thread of the start has ended
		}
		if !os.SameFile(root, dir) {
			t.Errorf("%s/root is not the task's directory: %v", path, err)
		}
		for _, want := range []string{fmt.Sprintf("CapPrm:\t%016x", capabilities), "NoNewPrivs:\t1", "Seccomp:\t2"} {
			if !strings.Contains(string(status), want) {
				t.Errorf("%s/status lacks %q", path, want)
			}
		}
	}
}

func TestSupervisorIsJailed(t *testing.T) {
	t.Parallel()
	// With bind mounts, the supervisor's main thread has a mount namespace of its own.
	for _, options := range [][]process.Option{nil, {process.WithBindMounts}} {
		e := openWith(t, process.BuildHelper(t), filepath.Join(t.TempDir(), "tasks"), options...)
		task, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(),
			Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/sleep", "600"}},
			Secrets: []executor.SecretFile{{Target: "a", Mode: 0o400, Data: sensitive.New([]byte("a"))}}})
		if err != nil {
			t.Fatal(err)
		}
		defer task.Remove(context.Background())
		wantJailed(t, e, task.ID(), 1<<unix.CAP_KILL)
	}
}

// TestJailedSupervisorFollowsTheDisk checks that writes become synchronous when the room runs out.
func TestJailedSupervisorFollowsTheDisk(t *testing.T) {
	t.Parallel()
	d := openSmallDiskWith(t, process.BuildHelper(t), "3g")
	task := d.run(t, "sleep 600")
	wantJailed(t, d.opened, task.ID(), 1<<unix.CAP_KILL|1<<unix.CAP_SYS_ADMIN)
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", supervisorOf(t, task.ID())))
	isTight := func(path string) bool {
		var fs unix.Statfs_t
		return unix.Statfs(path, &fs) == nil && fs.Flags&unix.ST_SYNCHRONOUS != 0 && int64(fs.Bavail)*fs.Bsize < 64<<20
	}
	if slices.ContainsFunc(files, isTight) {
		t.Fatal("the layer is synchronous on a disk with room")
	}
	if err := unix.Mount("", d.dir, "", unix.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !slices.ContainsFunc(files, isTight) {
		if !warden.Sleep(ctx, pollTime) {
			t.Fatal("the layer has not followed the disk")
		}
	}
}

func TestUnjailedSupervisorIsReported(t *testing.T) {
	t.Parallel()
	helper, dir := process.BuildHelper(t), filepath.Join(t.TempDir(), "tasks")
	e := openWith(t, helper, dir)
	if why := e.DroppedProtections()[protection.Supervisors]; why != "" {
		t.Fatalf("a supervisor with all capabilities reports %q", why)
	}
	err := thread.Run(func() error {
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, unix.CAP_SYS_CHROOT, 0, 0, 0); err != nil {
			return err
		}
		_, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(),
			Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/sleep", "999"}}})
		return err
	})
	if why := e.DroppedProtections()[protection.Supervisors]; err != nil || !strings.Contains(why, "chroot") {
		t.Errorf("without SYS_CHROOT, Start() = %v and the reason is %q, want a task and a reason", err, why)
	}

	e = openWith(t, helper, dir) // This daemon has SYS_CHROOT.
	task := adopt(t, e)
	if why := e.DroppedProtections()[protection.Supervisors]; !strings.Contains(why, "chroot") {
		t.Errorf("after a restart, the reason = %q, want that of the running task", why)
	}
	if err := task.Stop(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	if why := e.DroppedProtections()[protection.Supervisors]; why != "" {
		t.Errorf("after the task has ended, the reason = %q, want none", why)
	}
}

func TestOldSupervisorIsReportedWhileItRuns(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "tasks")
	id := startScript(t, dir, "echo ready; exec sleep 999").ID()
	e := open(t, dir)
	check := func(when, want string) {
		t.Helper()
		if got := e.DroppedProtections()[protection.NewSupervisors]; got != want {
			t.Errorf("%s, the reason = %q, want %q", when, got, want)
		}
	}
	adopt(t, e)
	check("with a new supervisor", "")
	editRecord(t, filepath.Join(dir, id), map[string]any{"Jails": false, "Service": "web"})
	e = open(t, dir)
	task := adopt(t, e)
	check("with an old supervisor", "they belong to web")
	if err := task.Stop(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	check("after the task has ended", "")
}

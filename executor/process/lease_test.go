package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/internal/running/lease"
	"warden/taskspec"
)

// leaseLength is long enough for the start of a task on a busy machine.
const leaseLength = 8 * time.Second

// leasedSpec returns a task that ignores its stop signal, and whose lease has the given end.
func leasedSpec(end lease.Time) executor.Spec {
	script := `trap "" TERM; echo ready; sleep 999 & wait`
	return executor.Spec{TaskID: warden.NewID(), Lease: lease.New(end),
		Program: taskspec.Program{Image: process.Image, StopGrace: 5 * time.Minute, Command: []string{"/bin/sh", "-c", script}}}
}

// startLeased starts a task with a lease, and returns the executor's directory and the lease's end.
func startLeased(t *testing.T) (dir string, end lease.Time) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "tasks")
	e := open(t, dir)
	end = lease.Now().Add(leaseLength)
	task, err := e.Start(t.Context(), leasedSpec(end))
	if err != nil {
		t.Fatal(err)
	}
	firstLine(t, task)
	return dir, end
}

// wantLeaseEnded checks that the task is killed because of its lease, and not before that ends.
func wantLeaseEnded(t *testing.T, task executor.Task, end lease.Time) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if exit, err := task.Wait(ctx); err != nil || !exit.Interrupted || exit.Error != executor.LeaseEnded {
		t.Errorf("Wait() = %+v, %v, want the end of the lease", exit, err)
	}
	if left := end.Left(); left > 0 {
		t.Errorf("the task has ended %s before its lease", left)
	}
}

func TestLeaseEndsATaskAfterItsLastExtension(t *testing.T) {
	t.Parallel()
	dir, end := startLeased(t)
	task := adopt(t, open(t, dir))
	end = end.Add(3 * time.Second)
	if err := task.(executor.Leaseholder).Lease().Extend(end); err != nil {
		t.Fatal(err)
	}
	wantLeaseEnded(t, task, end)
}

func TestLeaseEndsATaskWhoseSupervisorHangs(t *testing.T) {
	t.Parallel()
	dir, end := startLeased(t)
	task := adopt(t, open(t, dir))
	var supervisor struct{ PID int }
	b, err := os.ReadFile(filepath.Join(dir, task.ID(), "task.json"))
	if err = errors.Join(err, json.Unmarshal(b, &supervisor)); err != nil || supervisor.PID <= 0 {
		t.Fatalf("the supervisor has the PID %d: %v", supervisor.PID, err)
	}
	if err := syscall.Kill(supervisor.PID, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	wantLeaseEnded(t, task, end)
}

func TestNoTaskStartsAfterItsLease(t *testing.T) {
	t.Parallel()
	e, spec := open(t, filepath.Join(t.TempDir(), "tasks")), leasedSpec(lease.Now())
	if _, err := e.Start(t.Context(), spec); !errors.Is(err, executor.ErrInterrupted) {
		t.Errorf("Start() = %v, want an interruption", err)
	}
	if left := residue(t, e, spec.TaskID); len(left) > 0 {
		t.Errorf("Start() left %q", left)
	}
}

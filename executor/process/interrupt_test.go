package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// startScript starts a task with a grace period of 5 minutes, and waits for its first line.
func startScript(t *testing.T, dir, script string) executor.Task {
	t.Helper()
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/sh", "-c", script}}}
	spec.StopGrace, spec.Container.StopSignal = 5*time.Minute, "SIGUSR1"
	task, err := open(t, dir).Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	firstLine(t, task)
	return task
}

// At a shutdown, a task gets its own stop signal and more time than the default grace period. Its
// exit code 0 does not count as success.
func TestInterrupt(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "tasks")
	task := startScript(t, dir, `trap "sleep 11; exit 0" USR1; echo ready; sleep 999 & wait`)
	if err := process.Interrupt(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	for _, handle := range []executor.Task{task, adopt(t, open(t, dir))} {
		if exit, err := handle.Wait(t.Context()); err != nil || exit.Code != 0 || !exit.Interrupted || exit.Error != executor.HostStopped {
			t.Errorf("Wait() = %+v, %v, want an interruption with exit code 0", exit, err)
		}
	}
}

// An older supervisor takes the signal for an ordered stop. The host need not restart afterwards.
func TestInterruptAnOlderSupervisor(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "tasks")
	task := startScript(t, dir, `trap "exit 0" USR1; echo ready; sleep 999 & wait`)
	editRecord(t, filepath.Join(dir, task.ID()), map[string]any{"Interruptible": false})
	if err := process.Interrupt(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if exit, err := adopt(t, open(t, dir)).Wait(t.Context()); err != nil || exit.Code != 0 || !exit.Interrupted {
		t.Errorf("Wait() = %+v, %v, want an interruption with exit code 0", exit, err)
	}
}

// TestEndedBeforeTheDaemon checks what a daemon concludes from the files of a task that has ended.
func TestEndedBeforeTheDaemon(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		record      map[string]any // fields that replace those of the task's record
		noExit      bool
		interrupted bool
	}{
		"ordered stop":                   {},
		"ordered stop, earlier boot":     {record: map[string]any{"Start": time.Unix(1, 0)}},
		"loss of power":                  {noExit: true, interrupted: true},
		"older supervisor":               {record: map[string]any{"Interruptible": false}},
		"older supervisor, earlier boot": {record: map[string]any{"Interruptible": false, "Start": time.Unix(1, 0)}, interrupted: true},
	} {
		dir := filepath.Join(t.TempDir(), "tasks")
		task := startScript(t, dir, `trap "exit 0" USR1; echo ready; sleep 999 & wait`)
		if err := task.Stop(t.Context(), executor.OwnGrace); err != nil {
			t.Fatal(err)
		}
		editRecord(t, filepath.Join(dir, task.ID()), c.record)
		if c.noExit {
			if err := os.Truncate(filepath.Join(dir, task.ID(), "exit.json"), 0); err != nil {
				t.Fatal(err)
			}
		}
		if exit, err := adopt(t, open(t, dir)).Wait(t.Context()); err != nil || exit.Interrupted != c.interrupted || exit.Error != "" != c.interrupted {
			t.Errorf("%s: Wait() = %+v, %v, want Interrupted = %t", name, exit, err, c.interrupted)
		}
	}
}

// An older supervisor knows a task's grace period only from stop.json, so the daemon that adopts
// the task writes that file. The task keeps running.
func TestOlderSupervisorGetsTheGrace(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "tasks")
	task := startScript(t, dir, "echo ready; exec sleep 999")
	editRecord(t, filepath.Join(dir, task.ID()), map[string]any{"Interruptible": false})
	adopt(t, open(t, dir))
	if order, err := os.ReadFile(filepath.Join(dir, task.ID(), "stop.json")); err != nil || !strings.Contains(string(order), `"Grace":300000000000`) {
		t.Errorf("stop.json = %q, %v, want a grace period of 5 minutes", order, err)
	}
	// The stop signal would end this task at once.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if exit, err := task.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Wait() = %+v, %v, want that the task keeps running", exit, err)
	}
}

func editRecord(t *testing.T, dir string, fields map[string]any) {
	t.Helper()
	path, record := filepath.Join(dir, "task.json"), map[string]any{}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &record)
	}
	maps.Copy(record, fields)
	if err == nil {
		b, err = json.Marshal(record)
	}
	if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

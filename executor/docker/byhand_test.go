package docker_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"warden/executor"
	"warden/taskspec"
)

// TestPausedByHand checks that Stop works on a container that an operator has paused.
func TestPausedByHand(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: []string{"sleep", "60"}}})
	if _, err := l.cli.ContainerPause(t.Context(), l.inspect(t, task.ID()).ID, client.ContainerPauseOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := task.Stop(t.Context(), 10*time.Millisecond); err != nil {
		t.Fatal(err)
	}
	if exit := wait(t, task); exit.Code < 128 {
		t.Errorf("ended with %+v", exit)
	}
}

// TestRestartedByHand checks that an operator cannot restart a task's container. The program must
// not run again, with or without its secrets, and the task must count as ended.
func TestRestartedByHand(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	for _, down := range []bool{false, true} { // whether the daemon is down during the restart
		file, canary := password()
		task := start(t, e, executor.Spec{Program: taskspec.Program{Command: script("cat /run/secrets/password || echo naked; echo; exec sleep 60")}, Secrets: []executor.SecretFile{file}})
		if got := firstLine(t, task); got != canary {
			t.Fatalf("first line = %q", got)
		}
		id, zero := l.inspect(t, task.ID()).ID, 0
		if _, err := l.cli.ContainerRestart(t.Context(), id, client.ContainerRestartOptions{Timeout: &zero}); err == nil {
			t.Error("the container could be started again")
		}
		if _, err := l.cli.ContainerStart(t.Context(), id, client.ContainerStartOptions{}); err == nil {
			t.Error("the container could be started again")
		}
		handle := task
		if down {
			tasks, err := l.executor(t, e.dir).Adopt(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			handle = tasks[slices.IndexFunc(tasks, func(a executor.Task) bool { return a.ID() == task.ID() })]
		}
		if exit := wait(t, handle); exit.Code == 0 {
			t.Errorf("ended with %+v", exit)
		}
		if l.inspect(t, task.ID()).State.Running || strings.Contains(logs(t, task), "naked") {
			t.Errorf("the container ran again: %q", logs(t, task))
		}
	}
}

// TestRestartedBehindTheSocket replaces the gate's socket with a file, so that the engine is able
// to restart the container. The gate must still not run the program, and the next daemon must not
// mistake the restarted container for its running task.
func TestRestartedBehindTheSocket(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	file, canary := password()
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: script("cat /run/secrets/password || echo naked; echo; exec sleep 60")}, Secrets: []executor.SecretFile{file}})
	if got := firstLine(t, task); got != canary {
		t.Fatalf("first line = %q", got)
	}
	if err := os.WriteFile(filepath.Join(e.dir, task.ID(), "gate.sock"), nil, 0o666); err != nil {
		t.Fatal(err)
	}
	id, zero := l.inspect(t, task.ID()).ID, 0
	if _, err := l.cli.ContainerRestart(t.Context(), id, client.ContainerRestartOptions{Timeout: &zero}); err != nil {
		t.Fatal(err)
	}
	awaitStopped := func() {
		await(t, limit, func() error {
			if l.inspect(t, task.ID()).State.Running {
				return errors.New("the container runs")
			}
			return nil
		})
	}
	awaitStopped()
	if exit := wait(t, task); exit.Code == 0 {
		t.Errorf("ended with %+v", exit)
	}
	// The executor kills a restarted container, possibly before the gate has logged its refusal.
	// The test therefore starts the container again after the task has ended. Nothing kills the
	// container then, so the gate itself must refuse to run the command.
	if _, err := l.cli.ContainerStart(t.Context(), id, client.ContainerStartOptions{}); err != nil {
		t.Fatal(err)
	}
	awaitStopped()
	if said := logs(t, task); strings.Contains(said, "naked") || !strings.Contains(said, "cannot be started by hand") {
		t.Errorf("log = %q", said)
	}
	tasks, err := l.executor(t, e.dir).Adopt(t.Context())
	if err != nil || len(tasks) != 1 {
		t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
	}
	if exit := wait(t, tasks[0]); exit.Code == 0 {
		t.Errorf("adopted task ended with %+v", exit)
	}
}

// TestRemovedByHand checks that a task ends, with a reason, when an operator removes its container.
func TestRemovedByHand(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: []string{"sleep", "60"}}})
	if _, err := l.cli.ContainerRemove(t.Context(), l.inspect(t, task.ID()).ID, client.ContainerRemoveOptions{Force: true}); err != nil {
		t.Fatal(err)
	}
	if exit := wait(t, task); exit.Code == 0 {
		t.Errorf("ended with %+v", exit)
	}
	tasks, err := l.executor(t, e.dir).Adopt(t.Context())
	if err != nil || len(tasks) != 1 {
		t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
	}
	if out := logs(t, tasks[0]); out != "" {
		t.Errorf("Logs() = %q", out)
	}
}

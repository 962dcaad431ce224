package docker_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/docker"
	"warden/taskspec"
)

// polite starts a server whose stop signal is SIGUSR1. The server runs atSignal when it gets that
// signal, and ignores the signal if atSignal is empty.
func polite(t *testing.T, e opened, atSignal string, grace time.Duration) executor.Task {
	t.Helper()
	spec := executor.Spec{Program: taskspec.Program{Command: script(`trap "` + atSignal + `" USR1; echo ready; sleep 600 & wait`)}}
	spec.StopGrace, spec.Container.StopSignal = grace, "SIGUSR1"
	task := start(t, e, spec)
	firstLine(t, task)
	return task
}

// A server that exits with 0 because its engine stops counts as interrupted. A job that exits with
// 0 after the engine has restarted counts as a success. While the engine is down, the node
// remembers that it has one.
func TestEngineStopInterrupts(t *testing.T) {
	t.Parallel()
	own := newEngine(t, false)
	own.run(t)
	e := own.executor(t, emptyTasksDir(t))
	if err := e.Look(t.Context()); err != nil {
		t.Fatal(err)
	}
	// The slow task keeps the engine's process alive after the quick one has ended.
	quick, slow := polite(t, e, "exit 0", limit), polite(t, e, "sleep 2; exit 0", limit)
	if err := docker.Forget(e.dir); warden.CodeOf(err) != warden.CodeInUse {
		t.Fatalf("Forget() = %v with running tasks, want %s", err, warden.CodeInUse)
	}
	own.halt(t, unix.SIGTERM)
	_, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: own.base, Command: []string{"true"}}})
	if !errors.Is(err, executor.ErrInterrupted) {
		t.Errorf("Start() = %v without the engine, want %v", err, executor.ErrInterrupted)
	}
	if !own.executor(t, e.dir).HasEngine() {
		t.Error("HasEngine() = false for the next daemon, want true")
	}
	own.run(t)
	for _, task := range []executor.Task{quick, slow} {
		if exit := wait(t, task); !exit.Interrupted || exit.Error == "" {
			t.Errorf("ended with %+v, want an interruption", exit)
		}
	}
	if exit := wait(t, start(t, e, executor.Spec{Program: taskspec.Program{Command: script("exit 0")}})); exit.Interrupted || exit.Code != 0 {
		t.Errorf("a job ended with %+v, want success", exit)
	}
}

// Interrupt gives each task its stop signal and its grace period.
func TestInterrupt(t *testing.T) {
	t.Parallel()
	e := engineLab(t).executor(t, tasksDir(t))
	codes := map[executor.Task]int{polite(t, e, "sleep 1; exit 0", limit): 0, polite(t, e, "", 100*time.Millisecond): 137}
	if err := docker.Interrupt(t.Context(), e.dir); err != nil {
		t.Fatal(err)
	}
	for task, code := range codes {
		if exit := wait(t, task); !exit.Interrupted || exit.Code != code {
			t.Errorf("ended with %+v, want an interruption with exit code %d", exit, code)
		}
	}
}

// A job ends while no daemon runs, and the host restarts. The job counts as done only if Interrupt
// saw that it had ended before the shutdown.
func TestEndedBeforeAReboot(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	for _, orderly := range []bool{true, false} {
		e := l.executor(t, tasksDir(t))
		task := start(t, e, executor.Spec{Program: taskspec.Program{Command: script("exit 0")}})
		wait(t, task)
		edit := func(pattern, with string) {
			path := filepath.Join(e.dir, task.ID(), "task.json")
			b, err := os.ReadFile(path)
			if err := errors.Join(err, os.WriteFile(path, regexp.MustCompile(pattern).ReplaceAll(b, []byte(with)), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		edit(`,"Exit":\{.*?\}`, "")
		if orderly {
			if err := docker.Interrupt(t.Context(), e.dir); err != nil {
				t.Fatal(err)
			}
		}
		edit(`"Boot":".*?"`, `"Boot":"earlier"`)
		tasks, err := l.executor(t, e.dir).Adopt(t.Context())
		if err != nil || len(tasks) != 1 {
			t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
		}
		if exit := wait(t, tasks[0]); exit.Interrupted == orderly {
			t.Errorf("orderly shutdown = %t: ended with %+v", orderly, exit)
		}
	}
}

// An older daemon did not record that it had an engine. Its copy of the gate, together with the
// folder of a task, shows that it had one.
func TestEngineOfAnOlderDaemon(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the docker executor needs root")
	}
	dir, l := tasksDir(t), &lab{host: "unix://" + filepath.Join(t.TempDir(), "none")}
	t.Setenv("PATH", t.TempDir())
	if l.executor(t, dir).HasEngine() {
		t.Error("HasEngine() = true without tasks and without dockerd, want false")
	}
	if err := os.Mkdir(filepath.Join(dir, warden.NewID()), 0o700); err != nil {
		t.Fatal(err)
	}
	if !l.executor(t, dir).HasEngine() {
		t.Error("HasEngine() = false with a task, want true")
	}
	if err := docker.Forget(dir); err != nil || l.executor(t, dir).HasEngine() {
		t.Errorf("Forget() = %v, want success and no engine", err)
	}
}

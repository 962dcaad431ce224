package docker_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/docker"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// daemon reads a secret from standard input, starts one task with that secret, prints "started" and
// waits to be killed. The arguments are the state directory, the engine's address, the task ID, the
// image and the script.
func daemon(args []string) {
	fail := func(err error) {
		fmt.Println("error", err)
		os.Exit(1)
	}
	value, err := io.ReadAll(os.Stdin)
	if err != nil {
		fail(err)
	}
	e, err := docker.New(args[0], self, args[1], slog.New(slog.DiscardHandler))
	if err != nil {
		fail(err)
	}
	_, err = e.Start(context.Background(), executor.Spec{TaskID: args[2], Program: taskspec.Program{Image: args[3], Command: script(args[4])},
		Secrets: []executor.SecretFile{{Target: "password", Mode: 0o400, Data: sensitive.New(value)}}})
	if err != nil {
		fail(err)
	}
	fmt.Println("started")
	select {}
}

// startDaemon runs the function daemon in a child process. It returns the process and its output.
func (l *lab) startDaemon(t testing.TB, dir, taskID, text, secret string) (*exec.Cmd, *bufio.Reader) {
	t.Helper()
	l.mu.Lock()
	l.killed = append(l.killed, taskID)
	l.mu.Unlock()
	cmd := exec.Command(self, daemonVerb, dir, l.host, taskID, l.base, text)
	cmd.Stdin = strings.NewReader(secret)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return cmd, bufio.NewReader(out)
}

func kill(cmd *exec.Cmd) {
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
}

const obedient = "trap 'cat /run/secrets/password; exit 6' TERM; echo ready; " + conformance.Idle

// TestI7DaemonKilled checks that a task and its secret survive a kill -9 of the daemon, and that
// the next daemon adopts the task.
func TestI7DaemonKilled(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	dir, id, canary := emptyTasksDir(t), warden.NewID(), "canary-"+warden.NewID()
	cmd, out := l.startDaemon(t, dir, id, obedient, canary)
	if line, err := out.ReadString('\n'); line != "started\n" {
		kill(cmd)
		t.Fatalf("daemon said %q, %v", line, err)
	}
	kill(cmd)
	e := l.executor(t, dir)
	tasks, err := e.Adopt(t.Context())
	if err != nil || len(tasks) != 1 || tasks[0].ID() != id {
		t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
	}
	task := tasks[0]
	cleanUp(t, e, task)
	if got := firstLine(t, task); got != "ready" {
		t.Errorf("first line = %q", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if exit, err := task.Wait(ctx); err == nil {
		t.Fatalf("the task ended with its daemon: %+v", exit)
	}
	if err := task.Stop(t.Context(), time.Minute); err != nil {
		t.Fatal(err)
	}
	if exit := wait(t, task); exit.Code != 6 || logs(t, task) != "ready\n"+canary+"\n" {
		t.Errorf("task ended with %+v, log %q", exit, logs(t, task))
	}
}

// TestStopStands checks that an order to stop a task stays in force after the daemon restarts.
func TestStopStands(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e := l.executor(t, tasksDir(t))
	task := start(t, e, executor.Spec{Program: taskspec.Program{Command: script("trap 'echo asked' TERM; echo ready; " + conformance.Idle)}})
	if got := firstLine(t, task); got != "ready" {
		t.Fatalf("first line = %q", got)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	// The first order gives the program all the time that it needs to answer the signal. The second
	// order shortens the grace period.
	for _, grace := range []time.Duration{2 * limit, 3 * time.Second} {
		if err := task.Stop(ctx, grace); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Stop(%s) = %v", grace, err)
		}
		await(t, limit, func() error {
			if said := logs(t, task); said != "ready\nasked\n" {
				return fmt.Errorf("log = %q", said)
			}
			return nil
		})
	}
	next := l.executor(t, e.dir)
	tasks, err := next.Adopt(t.Context())
	if err != nil || len(tasks) != 1 {
		t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
	}
	if exit := wait(t, tasks[0]); exit.Signal != "SIGKILL" || !strings.HasPrefix(logs(t, task), "ready\nasked\n") {
		t.Errorf("task ended with %+v, log %q", exit, logs(t, task))
	}
}

// TestDaemonKilledInStart kills the daemon at each stage of starting a task. Afterwards, the task
// must either be running with its secret or not be running at all. The next daemon must remove any
// leftovers.
func TestDaemonKilledInStart(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	exists := func(name string) func(dir, id string) bool {
		return func(dir, id string) bool { _, err := os.Lstat(filepath.Join(dir, id, name)); return err == nil }
	}
	state := func(f func(pid int) bool) func(dir, id string) bool {
		pid := 0 // the gate's PID; once it is known, polling needs no calls to the engine
		return func(dir, id string) bool {
			if pid == 0 && exists("gate.sock")(dir, id) {
				if r, err := l.cli.ContainerInspect(t.Context(), "warden-"+id, client.ContainerInspectOptions{}); err == nil {
					pid = r.Container.State.Pid
				}
			}
			return f(pid)
		}
	}
	for _, stage := range []struct {
		name    string
		reached func(dir, id string) bool
	}{
		{"directory", exists(".")}, {"socket", exists("gate.sock")}, {"container", func(dir, id string) bool { return exists("gate.sock")(dir, id) && len(l.containers(t, id)) > 0 }},
		{"gate", state(func(pid int) bool { return pid > 0 })},
		{"secrets", state(func(pid int) bool {
			b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", pid))
			return bytes.Contains(b, []byte("/run/secrets ")) && bytes.Contains(b, []byte(" - tmpfs warden "))
		})},
		{"record", exists("task.json")},
	} {
		t.Run(stage.name, func(t *testing.T) {
			dir, id, canary := tasksDir(t), warden.NewID(), "canary-"+warden.NewID()
			cmd, _ := l.startDaemon(t, dir, id, "cat /run/secrets/password; echo; exec sleep 60", canary)
			recorded := exists("task.json")
			// If the task is already recorded, polling has missed the stage.
			for deadline := time.Now().Add(limit); !stage.reached(dir, id) && !recorded(dir, id); <-time.After(time.Millisecond) {
				if time.Now().After(deadline) {
					kill(cmd)
					t.Fatal("the stage was never reached")
				}
			}
			kill(cmd)
			e := l.executor(t, dir)
			tasks, err := e.Adopt(t.Context())
			if err != nil || len(tasks) > 1 {
				t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
			}
			if len(tasks) == 1 {
				cleanUp(t, e, tasks[0])
				ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
				defer cancel()
				_, err := tasks[0].Wait(ctx)
				switch line := firstLine(t, tasks[0]); {
				// The task ended, or its gate was about to exit, before the program printed
				// anything.
				case err == nil || line == "":
					if exit := wait(t, tasks[0]); exit.Code != 125 {
						t.Errorf("the task ended with %+v", exit)
					}
				case line != canary:
					t.Errorf("the task runs without its secret: %q", logs(t, tasks[0]))
				}
				return
			}
			// The engine may still have been serving a request of the dead daemon, and may have
			// started the gate.
			l.awaitSwept(t, dir, id)
		})
	}
}

// TestGateFailsClosed checks that a gate exits when its daemon dies, without the help of a new
// daemon.
func TestGateFailsClosed(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	// The test retries because the daemon may release the gate before it is killed.
	for deadline := time.Now().Add(limit); !failsClosed(t, l); {
		if time.Now().After(deadline) {
			t.Fatal("of no daemon that was killed the gate stayed closed")
		}
	}
}

// failsClosed kills a daemon while its gate is waiting. It returns false if the daemon had already
// released the gate. In that case the program ends with the daemon, unless the daemon had also
// written the task's record.
func failsClosed(t *testing.T, l *lab) bool {
	dir, id := tasksDir(t), warden.NewID()
	cmd, _ := l.startDaemon(t, dir, id, "echo ran; exec sleep 600", "x")
	// This loop replaces await, which polls too slowly to kill the daemon before it releases the
	// gate.
	for deadline := time.Now().Add(limit); len(l.containers(t, id)) == 0; <-time.After(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			kill(cmd)
			t.Fatal("the daemon created no container")
		}
	}
	kill(cmd)
	e := l.executor(t, dir)
	if _, err := os.Lstat(filepath.Join(dir, id, "task.json")); err == nil {
		tasks, err := e.Adopt(t.Context())
		if err != nil || len(tasks) != 1 {
			t.Fatalf("Adopt() = %d tasks, %v", len(tasks), err)
		}
		cleanUp(t, e, tasks[0])
		return false
	}
	defer func() {
		if tasks, err := e.Adopt(context.Background()); err != nil || len(tasks) > 0 {
			t.Errorf("Adopt() = %d tasks, %v", len(tasks), err)
		}
		l.awaitSwept(t, dir, id)
	}()
	// made is the container's ID if the engine kept the container. The engine drops a container
	// that it was still creating when the daemon died.
	made := ""
	// The wait must not exceed gate.Timeout, after which a gate exits even if its daemon lives.
	await(t, time.Minute, func() error {
		made = ""
		for _, c := range l.containers(t, id) {
			r, err := l.cli.ContainerInspect(t.Context(), c, client.ContainerInspectOptions{})
			if errdefs.IsNotFound(err) {
				return errors.New("the engine is dropping the container")
			}
			if err != nil {
				t.Fatal(err)
			}
			if r.Container.State.Running {
				return errors.New("the container runs")
			}
			made = c
		}
		return nil
	})
	if made == "" {
		return true
	}
	out, err := l.cli.ContainerLogs(t.Context(), made, client.ContainerLogsOptions{ShowStdout: true, ShowStderr: true})
	if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // the engine drops the container
		return true
	}
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	said, err := io.ReadAll(out)
	if err != nil {
		t.Errorf("log = %q, %v", said, err)
	}
	return !bytes.Contains(said, []byte("ran"))
}

package process_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/internal/runner"
	"warden/executor/process"
	"warden/taskspec"
)

// TestAttach runs the cases for clients and signals with the node's own programs.
func TestAttach(t *testing.T) {
	t.Parallel()
	conformance.RunAttach(t, func(t *testing.T) executor.Executor {
		return openWith(t, helperFor(t, "Clients", "Terminal"), filepath.Join(t.TempDir(), "tasks"))
	}, host(true))
}

// TestAttachToImages runs the same cases with an image.
func TestAttachToImages(t *testing.T) {
	t.Parallel()
	e := func(t *testing.T) executor.Executor { return openImages(t, helperFor(t)) }
	conformance.RunAttach(t, e, imageHost())
}

// attached is a task with a client that was attached before the program ran.
type attached struct {
	executor.Task
	ctx    context.Context // ends only if the test hangs
	output *bufio.Reader   // unbuffered on the writer's side; ends with the connection's error
	detach func()
}

// startAttached runs a script, in the image host unless p names another one.
func startAttached(t *testing.T, e executor.Executor, p taskspec.Program, script string, stdin io.Reader) attached {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	client, detach := context.WithCancel(ctx)
	output, stdout := io.Pipe()
	context.AfterFunc(client, func() { stdout.CloseWithError(client.Err()) })
	if p.Command = []string{"sh", "-c", script}; p.Image == "" {
		p.Image = process.Image
	}
	task, err := e.Start(ctx, executor.Spec{TaskID: warden.NewID(), Program: p, Attach: func(_ context.Context, a executor.Attacher) error {
		done, err := a.Attach(client, executor.Streams{Stdin: stdin, Stdout: stdout, Stderr: stdout})
		if err == nil {
			go func() { stdout.CloseWithError(<-done) }() // ends with the connection
		}
		return err
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { task.Remove(context.Background()) })
	return attached{task, ctx, bufio.NewReader(output), detach}
}

func (a attached) expectRest(t *testing.T, want string) {
	t.Helper()
	if got, err := io.ReadAll(a.output); err != nil || string(got) != want {
		t.Errorf("the client got %q, %v, want %q", got, err, want)
	}
}

func (a attached) expectLine(t *testing.T, want string) {
	t.Helper()
	if got, err := a.output.ReadString('\n'); got != want {
		t.Fatalf("the client got %q, %v, want %q", got, err, want)
	}
}

func (a attached) expectCode(t *testing.T, want int) {
	t.Helper()
	if exit, err := a.Wait(a.ctx); err != nil || exit.Code != want || exit.Error != "" {
		t.Errorf("Wait() = %+v, %v, want code %d", exit, err, want)
	}
}

// TestInputOfImages checks that a user other than root can open /dev/stdin, and that the program
// inherits no descriptor beside its input and output.
func TestInputOfImages(t *testing.T) {
	t.Parallel()
	e := openImages(t, helperFor(t))
	for _, init := range []string{taskspec.InitAlways, taskspec.InitNever} {
		for tty, want := range map[bool]string{false: "0\n1\n2\nin\n", true: "0\r\n1\r\n2\r\n"} {
			script := "ls -1 /proc/$$/fd; test -t 0 || cat /dev/stdin"
			var stdin io.Reader
			if !tty {
				stdin = strings.NewReader("in\n")
			}
			c := taskspec.Container{Confinement: taskspec.ConfinementOrdinary, User: "daemon", Init: init, TTY: tty, Stdin: taskspec.StdinOnce}
			startAttached(t, e, taskspec.Program{Image: "debian", Network: taskspec.NetworkNone, Container: c}, script, stdin).expectRest(t, want)
		}
	}
}

// A stalled client does not block a stop, clients are limited in number, and a terminal without
// input reads none. Attaching to an older task, or starting a program that cannot run, fails with a
// hint.
func TestClientsOfSupervisor(t *testing.T) {
	t.Parallel()
	e := openWith(t, helperFor(t), filepath.Join(t.TempDir(), "tasks"))
	with := func(c taskspec.Container) taskspec.Program { return taskspec.Program{Container: c} }

	t.Run("TerminalWithoutInput", func(t *testing.T) {
		stdin := strings.NewReader("\x03")
		startAttached(t, e, with(taskspec.Container{TTY: true}), "stty size", stdin).expectRest(t, "0 0\r\n")
		if stdin.Len() == 0 {
			t.Error("the client's input was read")
		}
	})
	t.Run("StopWithStalledClient", func(t *testing.T) {
		a := startAttached(t, e, taskspec.Program{}, "exec yes", nil)
		a.expectLine(t, "y\n")
		if err := a.Stop(a.ctx, time.Minute); err != nil {
			t.Fatal(err)
		}
		a.expectCode(t, 143)
	})
	t.Run("Limit", func(t *testing.T) {
		a := startAttached(t, e, taskspec.Program{}, "exec sleep 1000", nil)
		attach := func() error {
			_, err := a.Task.(executor.Attacher).Attach(a.ctx, executor.Streams{})
			return err
		}
		for n := 1; n < runner.ClientsMax; n++ {
			if err := attach(); err != nil {
				t.Fatalf("Attach() beside %d clients = %v", n, err)
			}
		}
		if err := attach(); warden.CodeOf(err) != warden.CodeLimited {
			t.Errorf("Attach() beside %d clients = %v, want code %s", runner.ClientsMax, err, warden.CodeLimited)
		}
		a.detach()
		for err := attach(); err != nil; err = attach() {
			if !warden.Sleep(a.ctx, pollTime) {
				t.Fatalf("Attach() after a client has left = %v", err)
			}
		}
	})
	t.Run("OlderTask", func(t *testing.T) {
		a := startAttached(t, e, taskspec.Program{}, "exec sleep 1000", nil)
		if err := os.Remove(filepath.Join(e.dir, a.ID(), "attach.sock")); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Task.(executor.Attacher).Attach(a.ctx, executor.Streams{}); warden.CodeOf(err) != warden.CodeUnsupported || warden.HintOf(err) == "" {
			t.Errorf("Attach() without a socket = %v, want code %s and a hint", err, warden.CodeUnsupported)
		}
		if err := a.Task.(executor.Signaller).Signal(a.ctx, "SIGALRM"); err != nil {
			t.Fatal(err)
		}
		a.expectCode(t, 142)
	})
	t.Run("ProgramError", func(t *testing.T) {
		for _, init := range []string{taskspec.InitAlways, taskspec.InitNever} {
			for command, want := range map[string]int{"no-such-program": executor.CodeNotFound, "/etc/passwd": executor.CodeCannotRun} {
				_, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image, Command: []string{command}, Container: taskspec.Container{Init: init}}})
				if p, ok := errors.AsType[*executor.ProgramError](err); !ok || p.Code != want || warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" {
					t.Errorf("init %s: Start(%s) = %#v, want a ProgramError with code %d and a hint", init, command, err, want)
				}
			}
		}
	})
}

// TestClientOfKilledDaemon checks that the client of a daemon that was killed does not block the
// program, and that the next daemon can attach a client.
func TestClientOfKilledDaemon(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "tasks")
	e := openWith(t, helperFor(t), dir)
	killedDaemon(t, dir, "trap 'head -c 1000000 /dev/zero; exit 6' HUP; echo ready; "+conformance.Idle, "unused")
	task := adopt(t, e)
	firstLine(t, task)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var out strings.Builder
	done, err := task.(executor.Attacher).Attach(ctx, executor.Streams{Stdout: &out})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(task.(executor.Signaller).Signal(ctx, "SIGHUP"), <-done); err != nil || out.Len() != 1000000 {
		t.Errorf("the next daemon's client got %d bytes and %v, want 1000000 bytes", out.Len(), err)
	}
}

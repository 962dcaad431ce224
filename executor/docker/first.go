package docker

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/health"
	"warden/executor/internal/runner"
	"warden/executor/refresh"
)

// If the program is process 1, the gate starts a copy of itself, the runner, and then becomes the
// program. The runner takes over the health checks and commands. It has the program's rights and no
// others, and is not dumpable, so the task cannot reach its memory or its sockets. It survives all
// signals except SIGKILL and SIGSTOP, and the task does not depend on it.

// runnerVerb is the first argument that makes this binary run as a runner.
const runnerVerb = "internal-runner"

// runnerName names the runner in messages.
const runnerName = "Warden's runner (" + gatePath + " " + runnerVerb + ")"

// runnerFD is the runner's socket to the gate, on which it receives its duties.
const runnerFD = 3

// releaseFirst tells the gate to become the program, and returns when it has. The task is recorded
// first, because no gate remains that could end the container if the daemon died.
func (t *task) releaseFirst(ctx context.Context, g *gateConn) error {
	t.record.First = true
	if err := g.ask(ctx, wordRunner, wordHere); err != nil {
		return err
	}
	// The program has not started, so the runner is the gate's only child.
	children, _ := refresh.Children(g.pid)
	for _, pid := range children {
		t.protect(pid)
	}
	if err := t.save(); err != nil {
		return err
	}
	err := g.ask(ctx, wordRun, "")
	if err != nil {
		_ = os.Remove(filepath.Join(t.e.taskDir(t.id), recordFile)) // a sweep skips recorded tasks
	}
	return err
}

// becomeProgram starts the runner, waits for the daemon's permission, and replaces this process
// with the program. It returns only on failure.
func becomeProgram(conn net.Conn, d duties, command []string) (refusal, error) {
	if err := startRunner(d); err != nil {
		return refusal{warden.CodeInternal, "starting " + runnerName + ": " + err.Error(), "check whether the task's limits on processes and memory are too low", 0}, nil
	}
	if _, err := conn.Write([]byte(wordHere)); err != nil {
		return refusal{}, err
	}
	if err := await(conn, wordRun); err != nil {
		return refusal{}, err
	}
	path, err := find(command[0])
	if err == nil {
		err = syscall.Exec(path, command, os.Environ()) // closes conn, which the daemon waits for
	}
	return refused(command[0], err), nil
}

// startRunner starts the runner, hands it the duties, and returns when the runner is protected.
func startRunner(d duties) error {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_, err = syscall.ForkExec(gatePath, []string{gatePath, runnerVerb},
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2, uintptr(fds[1])}, Sys: &syscall.SysProcAttr{Setsid: true}})
	unix.Close(fds[1])
	conn, connErr := connOf(fds[0])
	if err := errors.Join(err, connErr); err != nil {
		return err
	}
	defer conn.Close()
	err = sendSocket(conn, commandsPacket(d.pids), d.commands)
	if err == nil && d.checks != nil {
		err = sendSocket(conn, strings.Join(append([]string{wordChecks}, d.checks.command...), "\x00"), d.checks.socket)
	}
	if err == nil {
		_, err = io.WriteString(conn, wordRun)
	}
	if err != nil || await(conn, wordHere) != nil {
		return errors.New("it exited at once")
	}
	return nil
}

// connOf returns a connection for the socket fd, and closes fd.
func connOf(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	unixConn, ok := conn.(*net.UnixConn)
	if !ok {
		return nil, errors.Join(errAnswer, conn.Close())
	}
	return unixConn, nil
}

// runRunner is the main function of a runner. It returns only on failure.
func runRunner() error {
	runtime.GOMAXPROCS(1)
	mark := health.NewMark() // must come first; see gate
	// An init sends SIGTERM to all processes when it shuts down. The signals are caught and not
	// ignored, because commands would inherit that.
	signal.Notify(make(chan os.Signal, 1))
	// As a subreaper, the runner keeps the orphans of checks and commands away from the program.
	if err := errors.Join(unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0), unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)); err != nil {
		return err
	}
	conn, err := connOf(runnerFD)
	if err != nil {
		return errors.New("this program is internal to Warden and cannot be run by hand")
	}
	d, _, err := receiveDuties(conn)
	if err != nil {
		return err
	}
	runner.ReserveThreads(d.pids)
	reaper := d.serve(mark)
	if _, err := io.WriteString(conn, wordHere); err != nil {
		return err
	}
	conn.Close()
	debug.FreeOSMemory()
	_, err = reaper.Until(0)
	return err
}

// shutdownTime is how long a task may outlive its runner and still count as shutting down. An init
// such as s6 kills all processes just before it exits.
const shutdownTime = 10 * time.Second

// followFirst runs the health checks of a task whose program is process 1. If the task lives on
// without its runner, it is reported as unhealthy, because it would otherwise run unchecked.
func (t *task) followFirst(ctx context.Context, f func(executor.Health)) error {
	var last executor.HealthState
	err := health.Follow(ctx, t.e.taskDir(t.id), func(h executor.Health) {
		last = h.State
		f(h)
	})
	if err != nil || last == executor.HealthUnchecked || last == executor.HealthUnhealthy {
		return err
	}
	within, cancel := context.WithTimeout(ctx, shutdownTime)
	defer cancel()
	_ = executor.Await(within, t.done)
	t.mu.Lock()
	stopping := !t.record.StopBy.IsZero()
	t.mu.Unlock()
	if ctx.Err() == nil && !stopping && t.isAlive() {
		f(executor.Health{State: executor.HealthUnhealthy, Failure: "the health check could not run: " + runnerName + " has been killed"})
	}
	return nil
}

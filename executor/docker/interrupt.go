package docker

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/host"
)

// The engine does not record why a container has stopped. This file tells whether the program ended
// by itself, or whether the host or the engine ended it.

// Interrupt leaves one of these empty files in a task's directory. It does not change the record,
// which a running daemon may write at the same time.
const (
	interruptedFile = "interrupted" // the task ran when the host began to shut down
	endedFile       = "ended"       // the program had ended by itself before that
)

// exitUnknown is the exit code that the engine gives a container whose end it has not seen.
const exitUnknown = 255

const engineStopped = "the Docker Engine stopped while the task ran"

// Interrupt stops the tasks in stateDir for a shutdown of the host, and returns when they have
// ended. Each task gets its stop signal and its grace period. The daemon reports these tasks with
// Exit.Interrupted. Interrupt needs neither the engine nor the daemon.
//
// An engine would not do that in every case. With live-restore it leaves its containers to the last
// signals of the host, and systemd may kill it before a long grace period has passed.
func Interrupt(ctx context.Context, stateDir string) error {
	e := &Executor{dir: stateDir, logger: slog.New(slog.DiscardHandler)}
	return host.StopTasks(stateDir, func(id string) error { return (&task{e: e, id: id}).interrupt(ctx) })
}

// interrupt implements Interrupt for a task of which only the ID is known.
func (t *task) interrupt(ctx context.Context) (err error) {
	t.record, err = loadRecord(t.e.taskDir(t.id))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil || t.record.Exit != nil:
		return err
	}
	if t.pidfd, err = t.record.findProcess(); err != nil {
		return err
	}
	if t.pidfd == nil {
		if t.record.Boot == host.BootID() && !t.record.Engine.tookContainers() && !t.marked(interruptedFile) {
			t.mark(endedFile)
		}
		return nil
	}
	defer t.pidfd.Close()
	by := t.record.StopBy
	if by.IsZero() {
		t.mark(interruptedFile)
		t.signal(stopSignal(t.record.StopSignal))
		by = time.Now().Add(cmp.Or(t.record.StopGrace, warden.StopGraceDefault))
	}
	return host.KillAt(ctx, t.pidfd, by)
}

// mark creates an empty file in the task's directory. If that fails on a full disk, the change of
// the boot ID still marks the task as interrupted.
func (t *task) mark(name string) {
	_ = os.WriteFile(filepath.Join(t.e.taskDir(t.id), name), nil, 0o600)
}

func (t *task) marked(name string) bool {
	_, err := os.Lstat(filepath.Join(t.e.taskDir(t.id), name))
	return err == nil
}

// interruption says how the host has ended the task, whose processes have exited. It returns "" if
// the program ended for another reason. A task that ended while no daemon ran counts as interrupted
// if the host or the engine has stopped since, because the order of the two events is unknown.
//
// An engine that hangs has ended no task, and only the engine knows the exit status. interruption
// therefore waits until the engine answers or has exited, or until the task is told to stop.
func (t *task) interruption() string {
	for asking := true; ; {
		engine := t.engineProcess()
		switch {
		case t.marked(endedFile):
			return ""
		case t.marked(interruptedFile):
			return executor.HostStopped
		case t.record.Boot != host.BootID():
			return executor.HostRestarted
		case engine.tookContainers():
			return engineStopped
		case !asking || engine.PID == 0 || engine.LiveRestore && engine.gone():
			return ""
		}
		ctx, cancel := context.WithTimeout(context.Background(), callTime)
		_, err := t.e.engine.answerer(ctx)
		cancel()
		// An engine that shuts down closes its socket first, and then stops its containers.
		if refused(err) && !engine.LiveRestore {
			return engineStopped
		}
		if asking = err != nil && !refused(err) && !t.isOrdered(); asking {
			warden.Sleep(context.Background(), settleMax)
		}
	}
}

// refused reports whether an error of answerer means that nothing serves the engine's socket. An
// engine that hangs causes a timeout instead, or EAGAIN once its socket's queue is full.
func refused(err error) bool {
	causes := []error{fs.ErrNotExist, unix.ECONNREFUSED, unix.ECONNRESET, unix.EPIPE, io.EOF}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// isOrdered reports whether the task has been told to stop.
func (t *task) isOrdered() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.killer != nil
}

// interrupted returns the Exit of a task that the host has ended. It does not wait for an engine
// that is down, because the service needs this result to replace the task.
func (t *task) interrupted(why string) executor.Exit {
	ctx, cancel := context.WithTimeout(context.Background(), settleTime)
	defer cancel()
	exit := executor.Exit{Code: exitUnknown, At: time.Now().UTC()}
	for backoff := settleMin; ; backoff = min(2*backoff, settleMax) {
		c, err := t.e.engine.inspect(ctx, t.record.Container)
		known := err == nil && c.State.StartedAt == t.record.StartedAt
		if known && !c.State.Running {
			exit = exitOf(c.State)
		} else if known && warden.Sleep(ctx, backoff) { // the engine has not noticed the end yet
			continue
		}
		exit.Error, exit.Interrupted = why, true
		return exit
	}
}

package process

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/host"
)

// Interrupt stops the tasks in stateDir for a shutdown of the host, and returns when they have
// ended. Each task gets its stop signal and its grace period. The daemon reports these tasks with
// Exit.Interrupted. Interrupt does not need the daemon.
//
// systemd does the same to a task that has a scope. It would leave any other task to the last
// signals of the host, which reach all processes at once, after the network is gone.
func Interrupt(ctx context.Context, stateDir string) error {
	return host.StopTasks(stateDir, func(id string) error { return interrupt(ctx, filepath.Join(stateDir, id)) })
}

// interrupt signals the supervisor of the task in dir, and waits for its exit.
func interrupt(ctx context.Context, dir string) error {
	var r record
	if err := readJSON(dir, recordFile, &r); err != nil {
		return nil // the program has not started
	}
	fd, err := unix.PidfdOpen(r.PID, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EINVAL) {
		return nil
	} else if err != nil {
		return os.NewSyscallError("pidfd_open", err)
	}
	supervisor := os.NewFile(uintptr(fd), "pidfd")
	defer supervisor.Close()
	if !locked(dir) { // the PID belongs to another process
		return nil
	}
	r.leaveGrace(dir)
	if err := unix.PidfdSendSignal(fd, unix.SIGTERM, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return os.NewSyscallError("pidfd_send_signal", err)
	}
	if err := host.KillAt(ctx, supervisor, time.Now().Add(stopTime(r.StopGrace))); err != nil {
		return err
	}
	if r.Cgroup != nil {
		_ = r.Cgroup.remove() // the next daemon tries again
	}
	// An older supervisor does not say why its task ended.
	var exit executor.Exit
	if !r.Interruptible && readJSON(dir, exitFile, &exit) == nil && exit.Error == "" {
		exit.Error, exit.Interrupted = executor.HostStopped, true
		_ = writeJSON(dir, exitFile, exit) // On a full disk, endUnseen infers it from the boot.
	}
	return nil
}

// stopTime returns how long a supervisor may take to stop a task with the given Spec.StopGrace.
func stopTime(grace time.Duration) time.Duration {
	return cmp.Or(grace, warden.StopGraceDefault) + killSlack
}

// leaveGrace makes an older supervisor keep the task's grace period at a shutdown. Such a
// supervisor takes the period from stopFile, which it reads only when it gets a signal.
func (r record) leaveGrace(dir string) {
	if _, err := os.Stat(filepath.Join(dir, stopFile)); !r.Interruptible && r.StopGrace > 0 && errors.Is(err, fs.ErrNotExist) {
		_ = writeJSON(dir, stopFile, stopOrder{Grace: r.StopGrace}) // otherwise the default applies
	}
}

// endUnseen is like end, for a task that ended before this daemon adopted it. It marks the exit as
// an interruption if the supervisor could not do so.
func (t *task) endUnseen(r record) {
	switch err := readJSON(t.dir, exitFile, &t.exit); {
	case err != nil:
		t.died("the host lost power, or the task's supervisor died", true)
	// An older supervisor does not say why its task ended. If a daemon saw the end, the managers
	// know it already, and ignore a second report.
	case !r.Interruptible && t.exit.Error == "" && r.Start.Before(host.BootTime()):
		t.exit.Error, t.exit.Interrupted = executor.HostRestarted, true
	}
	t.finish()
}

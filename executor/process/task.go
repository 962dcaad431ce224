package process

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/health"
	"warden/executor/internal/meter"
	"warden/executor/internal/netshare"
	"warden/executor/internal/nextdir"
	"warden/executor/refresh"
	"warden/internal/chans"
	"warden/internal/host"
	"warden/internal/netns"
	"warden/internal/running/lease"
)

// killSlack is the time that a supervisor gets after the grace period to end its task. After that,
// the daemon kills the supervisor.
const killSlack = 15 * time.Second

// task implements executor.Task. All fields except exit, meter and Holder are set before the task
// is shared.
type task struct {
	nextdir.Holder

	e       *Executor
	id, dir string
	idBase  uint32
	netns   bool // whether the task has its own network namespace
	cgroup  cgroup
	meter   meter.Meter
	grace   time.Duration // for executor.OwnGrace; 0 means the default
	exposed []string      // the ports that the image declares
	command []string      // the words that the image has supplied
	pid     int           // the supervisor's PID
	process *os.Process   // the supervisor; nil if it had exited before the task was adopted
	done    chan struct{}
	exit    executor.Exit // valid once done is closed

	// oldService names the service if the supervisor is too old to jail itself.
	oldService string
	// unjailed says why an adopted supervisor has failed to jail itself.
	unjailed string
}

// ID returns the task's ID.
func (t *task) ID() string { return t.id }

// hasEnded reports whether the supervisor has exited.
func (t *task) hasEnded() bool { return chans.IsClosed(t.done) }

// ImageCommand implements executor.ImageCommander.
func (t *task) ImageCommand() []string { return t.command }

// Lease implements executor.Leaseholder.
func (t *task) Lease() *lease.Lease { return lease.Adopt(t.dir) }

// Exposed returns the ports that the image declares; see executor.Exposer. It returns none for a
// task that an older version started.
func (t *task) Exposed(context.Context) ([]string, error) { return slices.Clone(t.exposed), nil }

// Netns returns the path of the supervisor's network namespace, which the task shares.
func (t *task) Netns() string {
	// Once the supervisor has been reaped, its PID may belong to another process.
	if t.hasEnded() || !t.netns || t.process.Signal(unix.Signal(0)) != nil {
		return ""
	}
	return netns.Of(t.pid)
}

// find locates the supervisor of a task that an earlier daemon started, and watches for its exit.
func (t *task) find(r record) error {
	process, err := os.FindProcess(t.pid) // opens a pidfd
	if err != nil {
		return err
	}
	fd, err := unix.PidfdOpen(t.pid, unix.PIDFD_NONBLOCK)
	// If the lock is still held, the supervisor is alive and both pidfds refer to it.
	switch {
	case !locked(t.dir):
		if err == nil {
			unix.Close(fd)
		}
		t.endUnseen(r)
		return nil
	case err != nil:
		return os.NewSyscallError("pidfd_open", err)
	}
	t.process = process
	r.leaveGrace(t.dir)
	// Waiting on this file blocks in the runtime's poller, not in a thread.
	file := os.NewFile(uintptr(fd), "pidfd")
	conn, err := file.SyscallConn()
	if err != nil {
		file.Close()
		return err
	}
	go func() { // ends with the supervisor
		defer file.Close()
		_ = conn.Read(host.Exited)
		t.end()
	}()
	return nil
}

// end loads the task's exit status and finishes the task. The supervisor must have exited.
func (t *task) end() {
	switch err := readJSON(t.dir, exitFile, &t.exit); {
	case err != nil && lease.Ended(t.dir): // The kernel has killed a supervisor that hung.
		t.died(executor.LeaseEnded, true)
	case err != nil:
		t.died("supervisor died", false)
	}
	t.finish()
}

// finish deletes the cgroup and the writable layer of a task whose exit status is set, and wakes
// the callers of Wait.
func (t *task) finish() {
	t.meter.Close()
	_ = t.cgroup.remove() // kills any process that outlived the supervisor; Remove tries again
	deleteLayer(t.dir, t.e.logger)
	close(t.done)
}

// died sets the exit status of a task whose supervisor has not recorded one.
func (t *task) died(why string, interrupted bool) {
	t.exit = executor.Exit{Code: 128 + int(unix.SIGKILL), Signal: unix.SignalName(unix.SIGKILL), Error: why, Interrupted: interrupted, At: time.Now().UTC()}
	// Save the status so that a restarted daemon reports the same time. The write fails if the
	// directory has been removed.
	_ = writeJSON(t.dir, exitFile, t.exit)
}

// Wait blocks until the task has ended and can write to no share, and returns its exit status.
func (t *task) Wait(ctx context.Context) (executor.Exit, error) {
	if err := executor.Await(ctx, t.done); err != nil {
		return executor.Exit{}, err
	}
	if err := netshare.AwaitWrites(ctx, t.dir); err != nil {
		return executor.Exit{}, err
	}
	return t.exit, nil
}

// Stop sends SIGTERM to the program and kills the whole task after grace. The supervisor runs the
// timer, so the task is stopped even if this daemon dies.
func (t *task) Stop(ctx context.Context, grace time.Duration) error {
	if t.hasEnded() {
		return nil
	}
	if grace == executor.OwnGrace {
		grace = cmp.Or(t.grace, warden.StopGraceDefault)
	}
	grace = min(max(grace, 0), warden.StopGraceMax)
	op, slack := "stopping task "+t.id, killSlack
	if err := writeJSON(t.dir, stopFile, stopOrder{Grace: grace}); err != nil && !errors.Is(err, fs.ErrNotExist) {
		// Room is reserved only for the first order, and not at all if an older daemon started the
		// task. A full disk must not keep a task and its secrets alive, so this daemon enforces the
		// grace period itself.
		t.e.logger.Warn("could not record the order to stop a task", "task_id", t.id, "error", err)
		slack = 0
	}
	if err := t.process.Signal(unix.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	late := time.NewTimer(grace + slack)
	defer late.Stop()
	for {
		select {
		case <-t.done:
			return nil
		case <-late.C:
			t.e.logger.Error("a supervisor did not stop its task and was killed", "task_id", t.id)
			_ = t.process.Kill()
		case <-ctx.Done():
			return warden.Wrap(op, ctx.Err())
		}
	}
}

// Refresh replaces the values of the task's secrets and configs.
func (t *task) Refresh(ctx context.Context, secrets, configs []executor.SecretFile) error {
	return t.refresh(func(init refresh.Init) error { return refresh.Files(ctx, t.dir, init, secrets, configs) })
}

// Remount implements executor.Remounter.
func (t *task) Remount(_ context.Context, socket string) error {
	return t.refresh(func(init refresh.Init) error { return refresh.Socket(init.FD, socket) })
}

// refresh calls f with init, unless the task has ended.
func (t *task) refresh(f func(refresh.Init) error) error {
	_, err := t.withInit(f)
	return warden.Wrap("refreshing task "+t.id, err)
}

// withInit calls f with init, which is the supervisor's only child. found is false if the task has
// ended.
func (t *task) withInit(f func(refresh.Init) error) (found bool, err error) {
	if t.hasEnded() {
		return false, nil
	}
	children, err := refresh.Children(t.pid)
	if err != nil {
		return false, err
	}
	for _, pid := range children {
		fd, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			continue // the process has exited
		}
		defer unix.Close(fd)
		if now, err := refresh.Children(t.pid); err != nil || !slices.Contains(now, pid) || t.process.Signal(unix.Signal(0)) != nil {
			continue // the PID may have been reused before the pidfd was opened
		}
		return true, f(refresh.Init{PID: pid, FD: fd})
	}
	return false, nil
}

// Health runs the task's health checks through its init.
func (t *task) Health(ctx context.Context, f func(executor.Health)) error {
	return warden.Wrap("task "+t.id, health.Follow(ctx, t.dir, f))
}

// Logs calls f with each line of the task's output. After Remove, the log is empty.
func (t *task) Logs(ctx context.Context, o executor.LogOptions, f func(executor.Line) error) error {
	return readLogs(ctx, t.dir, o, t.done, f)
}

// Remove kills the task and deletes its cgroup and directory. It is idempotent.
func (t *task) Remove(ctx context.Context) error {
	if err := t.Stop(ctx, 0); err != nil {
		return err
	}
	if err := t.wipe(); err != nil {
		return warden.Wrap("removing task "+t.id, err)
	}
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	if t.e.tasks[t.id] == t {
		delete(t.e.tasks, t.id)
	}
	return nil
}

// wipe removes the task's cgroup and directory. It renames the directory first, so that a later
// Adopt never finds a partly deleted task.
func (t *task) wipe() error {
	t.DropNext()
	if err := t.cgroup.remove(); err != nil {
		return err
	}
	t.cgroup.awaitScope()
	gone := filepath.Join(filepath.Dir(t.dir), removing+t.id)
	if err := os.Rename(t.dir, gone); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return warden.Recode(warden.CodeInternal, "wiping the task's directory", err)
	}
	if err := os.RemoveAll(gone); err != nil {
		return warden.Recode(warden.CodeInternal, "wiping the task's directory", err)
	}
	return nil
}

package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/moby/moby/api/types/container"

	"warden"
	"warden/executor"
	"warden/executor/health"
	"warden/executor/internal/gate"
	"warden/executor/internal/meter"
	"warden/executor/internal/netshare"
	"warden/executor/internal/nextdir"
	"warden/executor/internal/runner"
	"warden/executor/refresh"
	"warden/internal/durable"
	"warden/internal/host"
	"warden/internal/netns"
	"warden/taskspec"
)

// Timeouts and retry intervals for the end of a task.
const (
	// settleTime is how long the engine may take to report the exit status after the task's
	// processes have ended.
	settleTime = 30 * time.Second
	settleMin  = 5 * time.Millisecond
	settleMax  = time.Second
	killRetry  = 2 * time.Second
)

// recordFile is the file in a task's directory that marks the start as complete. It contains no
// secret, command or environment variable.
const recordFile = "task.json"

// record holds the data that a restarted daemon needs to find the task, even without the engine.
type record struct {
	Container   string
	Service     string `json:",omitempty"` // "" in records of older daemons
	PID         int    // host PID of the container's process 1
	Ticks       uint64 // its start time in ticks since boot; detects reuse of the PID
	Boot        string
	StartedAt   string        // from the engine; changes if the container is restarted
	UID         uint32        // the task's uid on the host
	HostNetwork bool          `json:",omitempty"` // whether the task uses the host's network
	TTY         bool          `json:",omitempty"` // whether the task has a terminal
	Stdin       bool          `json:",omitempty"` // whether clients can write to the program
	StdinOnce   bool          `json:",omitempty"` // whether the input ends with its first client
	First       bool          `json:",omitempty"` // whether the program is process 1
	Setuid      bool          `json:",omitempty"` // whether set-uid programs gain their privileges
	StopSignal  string        // the container's stop signal, or ""
	StopGrace   time.Duration `json:",omitempty"` // for executor.OwnGrace; 0 means the default
	// bytes at which the log is rotated; 0 means the default
	LogFileSize int64   `json:",omitempty"`
	Engine      dockerd `json:",omitzero"`
	StopBy      time.Time
	Exit        *executor.Exit `json:",omitempty"`
}

// task implements executor.Task. The fields e and id, and all fields of record except Engine,
// StopBy and Exit, are set before the task is shared and never change.
type task struct {
	nextdir.Holder

	e  *Executor
	id string
	// pidfd refers to the container's process 1. It is nil if that process had already exited when
	// the task was adopted.
	pidfd   *os.File
	running chan struct{} // closed when the start has succeeded
	over    chan struct{} // closed when process 1 has exited, or when the start has failed
	done    chan struct{} // closed when the exit status is known
	exit    executor.Exit // valid once done is closed

	imageCommand []string // the words that the image has supplied

	// mu guards record.Engine, record.StopBy, record.Exit and the fields below. It is held while
	// the record is written.
	mu      sync.Mutex
	record  record
	killer  *time.Timer // set by the first stop request
	removed bool

	shedding shedding
	meter    meter.Meter
}

// ID returns the task's ID.
func (t *task) ID() string { return t.id }

// Netns returns the path of the network namespace of the container's process 1.
func (t *task) Netns() string {
	// Once the process has exited, its PID may belong to another process.
	if t.record.HostNetwork || !t.isAlive() {
		return ""
	}
	return netns.Of(t.record.PID)
}

// save writes the record to disk. The caller must hold mu, unless the task is not shared yet.
func (t *task) save() error {
	b, err := json.Marshal(t.record)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "writing the task's record", err)
	}
	return durable.WriteFile(filepath.Join(t.e.taskDir(t.id), recordFile), b, 0o600)
}

// loadRecord reads the record in a task's directory. It returns fs.ErrNotExist if the task's start
// never finished.
func loadRecord(dir string) (r record, err error) {
	b, err := os.ReadFile(filepath.Join(dir, recordFile))
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(b, &r); err != nil || r.Container == "" {
		return r, warden.Hint(warden.Errorf(warden.CodeCorrupt, "reading the task's record", "%s cannot be parsed", filepath.Join(dir, recordFile)),
			"delete the file and start the daemon again: it removes the container, and the service replaces the task")
	}
	return r, nil
}

// findProcess returns a pidfd for the container's process 1, or nil if that process has exited.
func (r *record) findProcess() (*os.File, error) {
	if r.Boot != host.BootID() {
		return nil, nil
	}
	fd, err := unix.PidfdOpen(r.PID, unix.PIDFD_NONBLOCK)
	switch {
	case errors.Is(err, unix.ESRCH) || errors.Is(err, unix.EINVAL):
		return nil, nil
	case err != nil:
		return nil, os.NewSyscallError("pidfd_open", err)
	}
	file := os.NewFile(uintptr(fd), "pidfd")
	ticks, err := host.StartTicks(r.PID)
	// The start time is read after the pidfd was opened. If it matches and the process is still
	// alive, the pidfd refers to the recorded process.
	if err != nil || ticks != r.Ticks || hasEnded(file) {
		file.Close()
		return nil, nil
	}
	return file, nil
}

// hasEnded reports whether the process has ended.
func hasEnded(pidfd *os.File) (ended bool) {
	conn, err := pidfd.SyscallConn()
	if err != nil {
		return true
	}
	err = conn.Control(func(fd uintptr) { ended = host.Exited(fd) })
	return ended || err != nil
}

// watch starts a goroutine that records the task's end. It must be called only once.
func (t *task) watch() {
	go func() { // ends with the task
		if t.pidfd != nil {
			if conn, err := t.pidfd.SyscallConn(); err == nil {
				_ = conn.Read(host.Exited) // blocks in the runtime's poller, not in a thread
			}
		}
		t.meter.Close()
		close(t.over)
		t.end(t.settle())
		if t.pidfd != nil {
			_ = t.pidfd.Close() // later calls of signal do nothing
		}
	}()
}

// end records how the task ended and wakes the callers of Wait.
func (t *task) end(exit executor.Exit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.exit = exit
	t.record.Exit = &exit
	if !t.removed {
		// A failed write is not fatal, because the engine knows the exit status until the container
		// is removed.
		if err := t.save(); err != nil {
			t.e.logger.Warn("could not record how a task ended", "task_id", t.id, "error", err)
		}
	}
	if t.killer != nil {
		t.killer.Stop()
	}
	t.shedLater()
	close(t.done)
}

// settle asks the engine for the exit status of a task whose processes have ended. It gives up
// after settleTime, because the task has certainly stopped even if the engine cannot say how.
func (t *task) settle() executor.Exit {
	if t.record.Exit != nil {
		return *t.record.Exit
	}
	if why := t.interruption(); why != "" {
		return t.interrupted(why)
	}
	ctx, cancel := context.WithTimeout(context.Background(), settleTime)
	defer cancel()
	gone := func(why string) executor.Exit {
		return executor.Exit{Code: 128 + int(unix.SIGKILL), Signal: unix.SignalName(unix.SIGKILL), Error: why, At: time.Now().UTC()}
	}
	for backoff := settleMin; ; backoff = min(2*backoff, settleMax) {
		c, err := t.e.engine.inspect(ctx, t.record.Container)
		switch {
		case warden.CodeOf(err) == warden.CodeNotFound:
			return gone("the container was removed outside of Warden")
		case err == nil && c.State.StartedAt != t.record.StartedAt:
			if err := t.e.engine.kill(ctx, t.record.Container); err != nil && c.State.Running {
				t.e.logger.Error("a container was restarted outside of Warden and could not be killed", "task_id", t.id, "error", err)
			}
			return gone("the container was restarted outside of Warden")
		case err == nil && !c.State.Running && c.State.ExitCode == exitUnknown && t.engineProcess().gone():
			return t.interrupted(engineStopped) // live-restore did not find the container
		case err == nil && !c.State.Running:
			return exitOf(c.State)
		}
		if !warden.Sleep(ctx, backoff) {
			t.e.logger.Warn("a container has ended, but the engine does not report how", "task_id", t.id, "error", err)
			return gone("the container has ended, but the engine does not report how")
		}
	}
}

// exitOf converts the state of a stopped container to an Exit. The engine does not distinguish an
// exit code above 128 from death by a signal, so exitOf assumes a signal, as a shell does.
func exitOf(s *container.State) executor.Exit {
	exit := executor.Exit{Code: s.ExitCode, Error: s.Error, OutOfMemory: s.OOMKilled, At: time.Now().UTC()}
	if s.ExitCode > 128 {
		exit.Signal = unix.SignalName(unix.Signal(s.ExitCode - 128))
	}
	if at, err := time.Parse(time.RFC3339Nano, s.FinishedAt); err == nil && at.Year() > 1 {
		exit.At = at.UTC()
	}
	return exit
}

// protect resets the oom_score_adj of the gate or of its runner to 0, so that the kernel kills the
// program instead when the task reaches its memory limit. The program keeps the value oomAdjust.
func (t *task) protect(pid int) {
	f, err := os.OpenFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	// If the gate is still alive after the open, no other process has reused the PID. That holds
	// for the runner too, because the gate does not reap it.
	if !hasEnded(t.pidfd) {
		_, _ = f.WriteString("0")
	}
}

// Wait blocks until the task has ended and can write to no share, and returns its exit status.
func (t *task) Wait(ctx context.Context) (executor.Exit, error) {
	if err := executor.Await(ctx, t.done); err != nil {
		return executor.Exit{}, err
	}
	if err := netshare.AwaitWrites(ctx, t.e.taskDir(t.id)); err != nil {
		return executor.Exit{}, err
	}
	return t.exit, nil
}

// Health runs the task's health checks through its gate or runner. The engine's own checks are not
// used, because older engines have no start interval and leave hung checks running.
func (t *task) Health(ctx context.Context, f func(executor.Health)) error {
	if t.record.First {
		return warden.Wrap("task "+t.id, t.followFirst(ctx, f))
	}
	return warden.Wrap("task "+t.id, health.Follow(ctx, t.e.taskDir(t.id), f))
}

// Refresh replaces the values of the container's secrets and configs. The engine is not involved.
func (t *task) Refresh(ctx context.Context, secrets, configs []executor.SecretFile) error {
	return t.refresh(func(init refresh.Init) error { return refresh.Files(ctx, t.e.taskDir(t.id), init, secrets, configs) })
}

// Remount implements executor.Remounter. The engine is not involved.
func (t *task) Remount(_ context.Context, socket string) error {
	return t.refresh(func(init refresh.Init) error { return refresh.Socket(init.FD, socket) })
}

// refresh calls f with the container's process 1, unless the container has ended.
func (t *task) refresh(f func(refresh.Init) error) error {
	if !t.isAlive() {
		return nil
	}
	op := "refreshing task " + t.id
	conn, err := t.pidfd.SyscallConn()
	if err != nil {
		return nil // the task has just ended
	}
	var fd int
	if err := conn.Control(func(of uintptr) { fd, err = unix.FcntlInt(of, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return nil
	}
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer unix.Close(fd)
	return warden.Wrap(op, f(refresh.Init{PID: t.record.PID, FD: fd, IsProgram: t.record.First}))
}

// Stop sends the stop signal to the program and kills the whole task after grace. Both signals go
// directly to the container's processes, so Stop works without the engine. The deadline is saved in
// the record, so that a restarted daemon continues the stop.
func (t *task) Stop(ctx context.Context, grace time.Duration) error {
	if t.hasEnded() {
		return nil
	}
	if grace == executor.OwnGrace {
		grace = cmp.Or(t.record.StopGrace, warden.StopGraceDefault)
	}
	grace = min(max(grace, 0), warden.StopGraceMax)
	t.order(time.Now().UTC().Add(grace), grace > 0)
	select {
	case <-t.done:
		return nil
	case <-ctx.Done():
		return warden.Wrap("stopping task "+t.id, ctx.Err())
	}
}

// order schedules the task to be killed at the time by, unless an earlier deadline is already set.
// If this is the first stop request and ask is true, it also sends the stop signal.
func (t *task) order(by time.Time, ask bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.killer != nil && !by.Before(t.record.StopBy) {
		return
	}
	first := t.killer == nil
	t.record.StopBy = by
	if first && ask {
		t.signal(stopSignal(t.record.StopSignal))
	}
	// If the write fails, the deadline still holds until this daemon exits.
	if err := t.save(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.e.logger.Warn("could not record the order to stop a task", "task_id", t.id, "error", err)
	}
	if first {
		t.killer = time.AfterFunc(time.Until(by), t.kill)
	} else {
		t.killer.Reset(time.Until(by))
	}
}

// kill sends SIGKILL and retries until the task has ended. The retries also go through the engine,
// because the processes of a paused container do not die until the engine unfreezes them.
func (t *task) kill() {
	t.signal(unix.SIGKILL)
	timer := time.NewTimer(killRetry)
	defer timer.Stop()
	for {
		select {
		case <-t.done:
			return
		case <-timer.C:
		}
		if t.isAlive() {
			t.e.logger.Error("a task did not end when it was killed", "task_id", t.id)
			ctx, cancel := context.WithTimeout(context.Background(), callTime)
			if err := t.e.engine.kill(ctx, t.record.Container); err != nil {
				t.e.logger.Error("the engine could not kill the task either", "task_id", t.id, "error", err)
			}
			cancel()
			t.signal(unix.SIGKILL)
		}
		timer.Reset(killRetry)
	}
}

// signal sends s to the container's process 1, which is the program or forwards s to it. A signal
// that a gate does not forward goes directly to the program. So does the stop signal of a task with
// set-uid programs, because a gate of another user may not signal a program that has become root.
// signal does nothing if the task has ended.
func (t *task) signal(s unix.Signal) {
	t.withInit(func(init refresh.Init) {
		if s == unix.SIGKILL || gate.Forwards(s) && !t.record.Setuid {
			_ = unix.PidfdSendSignal(init.FD, s, nil, 0)
		} else {
			_ = init.Signal(s)
		}
	})
}

// withInit calls f with the container's process 1, unless the task has no open pidfd.
func (t *task) withInit(f func(refresh.Init)) {
	if t.pidfd == nil {
		return
	}
	if conn, err := t.pidfd.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { f(refresh.Init{PID: t.record.PID, FD: int(fd), IsProgram: t.record.First}) })
	}
}

// Signal implements executor.Signaller, without the engine. Signals other than SIGKILL go directly
// to the program, because a gate cannot catch and forward every signal.
func (t *task) Signal(_ context.Context, name string) (err error) {
	op := "sending a signal to task " + t.id
	switch s := unix.Signal(taskspec.SignalNumber(name)); {
	case s == 0:
		return warden.Errorf(warden.CodeInvalid, op, "there is no signal %.40q", name)
	case !t.isAlive():
		return warden.Recode(warden.CodeConflict, op, runner.ErrGone)
	case s == unix.SIGKILL:
		t.order(time.Now().UTC(), false)
	default:
		t.withInit(func(init refresh.Init) { err = init.Signal(s) })
	}
	return warden.Wrap(op, err)
}

// isAlive reports whether the container's process 1 has not exited yet.
func (t *task) isAlive() bool { return t.pidfd != nil && !hasEnded(t.pidfd) }

// ImageCommand implements executor.ImageCommander.
func (t *task) ImageCommand() []string { return t.imageCommand }

// Exposed implements executor.Exposer. A container has exactly the ports of its image, because the
// executor publishes none through the engine.
func (t *task) Exposed(ctx context.Context) (ports []string, err error) {
	c, err := t.e.engine.inspect(ctx, t.record.Container)
	if err != nil {
		return nil, warden.Wrap("task "+t.id, err)
	}
	for port := range c.Config.ExposedPorts {
		ports = append(ports, port.String())
	}
	slices.Sort(ports)
	return ports, nil
}

// stopSignal parses an image's STOPSIGNAL, which is a name or a number. It returns SIGTERM if text
// is no signal, or is SIGCHLD or SIGURG, which programs get for other reasons.
func stopSignal(text string) unix.Signal {
	if s := unix.Signal(taskspec.SignalNumber(taskspec.SignalName(text))); s != 0 && s != unix.SIGCHLD && s != unix.SIGURG {
		return s
	}
	return unix.SIGTERM
}

// Remove kills the task and deletes its container, anonymous volumes, log and record. It is
// idempotent.
func (t *task) Remove(ctx context.Context) error {
	t.DropNext()
	if err := t.Stop(ctx, 0); err != nil {
		return err
	}
	t.shedding.stop()
	op := "removing task " + t.id
	if err := t.e.engine.remove(ctx, t.record.Container); err != nil {
		return warden.Wrap(op, err)
	}
	t.mu.Lock()
	t.removed = true
	t.mu.Unlock()
	if err := t.e.wipeDir(t.id); err != nil {
		return warden.Wrap(op, err)
	}
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	if t.e.tasks[t.id] == t {
		delete(t.e.tasks, t.id)
	}
	return nil
}

package process

import (
	"errors"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/internal/runner"
)

// If the program is process 1, the task has two PID namespaces, one inside the other. Init is
// process 1 of the outer one, and does its usual work there: it forwards the stop signal, runs
// health checks and commands, and reports the program's exit status. All its children are born in
// the inner namespace, from which init can be neither seen nor signalled.
//
// Init's first child is the forerunner. It builds the root in place of init, because /proc shows
// the namespace of the process that mounts it, and then becomes the program. The two exchange these
// frames over the forerunner's standard input:
//
//	init:       the initJob
//	forerunner: an entered
//	init:       a launch
//	forerunner: a report if the program cannot start; otherwise exec closes the socket
type (
	// entered says that the root is built, or why it is not.
	entered struct {
		Report  report
		Workdir string
	}
	// launch allows the program to start.
	launch struct {
		Terminal string // the path of the program's terminal, or ""
		Pipe     int    // the forerunner's descriptor of the program's input, or 0
	}
)

// runFirst starts the program as process 1 of a new PID namespace. It is otherwise like run.
func (j *initJob) runFirst(filled func()) (pid int, drained func(), err error) {
	const op = "starting the task's process 1"
	var l launch
	if j.hasPipe() {
		// The forerunner inherits this copy, because its own standard input is the socket.
		if l.Pipe, err = unix.Dup(0); err != nil {
			return 0, nil, warden.Recode(warden.CodeInternal, op, os.NewSyscallError("dup", err))
		}
		defer unix.Close(l.Pipe)
	}
	ours, pid, err := j.startForerunner()
	if err != nil {
		return 0, nil, warden.Recode(warden.CodeInternal, op, err)
	}
	defer ours.Close()
	var e entered
	if err := errors.Join(writeFrame(ours, j), readFrame(ours, &e)); err != nil {
		return 0, nil, warden.Recode(warden.CodeInternal, op, err)
	}
	if err := e.Report.err(); err != nil {
		return 0, nil, err
	}
	filled()
	// The two processes share a mount namespace, so the forerunner has changed the root of both.
	_ = unix.Umask(0o022)
	for _, step := range []func() error{j.forgetMounts, func() error { return os.Chdir(e.Workdir) }, j.giveUp, j.retire} {
		if err := step(); err != nil {
			return 0, nil, warden.Recode(warden.CodeInternal, "dropping the privileges of the task's init", err)
		}
	}
	runner.ReserveThreads(j.PidsLimit())
	if j.secretEnv, err = runner.ReadVariables(j.Variables); err != nil {
		return 0, nil, err
	}
	terminal, drained, err := j.terminal()
	if err != nil {
		return 0, nil, err
	}
	defer terminal.Close() // closing a nil file is harmless
	if terminal != nil {
		l.Terminal = terminal.Name()
	}
	if err := writeFrame(ours, l); err != nil {
		return 0, nil, warden.Recode(warden.CodeInternal, op, err)
	}
	var r report
	if err := readFrame(ours, &r); err != nil && !errors.Is(err, io.EOF) {
		return 0, nil, warden.Recode(warden.CodeInternal, op, err)
	}
	return pid, drained, r.err()
}

// startForerunner starts the forerunner, and returns the socket to it. The forerunner inherits
// the task's mounts under the same descriptors.
func (j initJob) startForerunner() (ours *os.File, pid int, err error) {
	for _, fd := range []int{initJobFD, initReportFD, initExecFD} {
		unix.CloseOnExec(fd)
	}
	if len(j.Check) > 0 {
		unix.CloseOnExec(initChecksFD)
	}
	if err := unix.Unshare(unix.CLONE_NEWPID); err != nil {
		return nil, 0, os.NewSyscallError("unshare", err)
	}
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, 0, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(fds[1])
	pid, err = syscall.ForkExec("/proc/self/exe", []string{"warden", firstVerb},
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{uintptr(fds[1]), 1, 2}, Sys: &syscall.SysProcAttr{Setsid: true}})
	return os.NewFile(uintptr(fds[0]), "forerunner"), pid, err
}

// runForerunner is the main function of a forerunner. It returns only if the program cannot start.
func runForerunner() int {
	fd, err := unix.FcntlInt(0, unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return 1
	}
	toInit := os.NewFile(uintptr(fd), "init")
	var j initJob
	if undumpable() != nil || readFrame(toInit, &j) != nil {
		return 1
	}
	var e entered
	if err = j.enter(); err == nil {
		e.Workdir, err = unix.Getwd()
	}
	e.Report = reportOf(err)
	var l launch
	if writeFrame(toInit, e) != nil || readFrame(toInit, &l) != nil {
		return 1
	}
	_ = writeFrame(toInit, reportOf(j.become(l)))
	return 1
}

// become replaces this process with the program. It returns only on failure.
func (j initJob) become(l launch) (err error) {
	if err := errors.Join(j.retire(), takeInput(l)); err != nil {
		return warden.Recode(warden.CodeInternal, "starting the command", err)
	}
	if j.secretEnv, err = runner.ReadVariables(j.Variables); err != nil {
		return err
	}
	path, err := runner.Find(j.Command[0], "", j.Env)
	if err == nil {
		err = j.takeLimits()
	}
	if err == nil {
		err = syscall.Exec(path, j.Command, j.environment())
	}
	return j.refused(err)
}

// takeInput makes the terminal of l this process's controlling terminal, input and output. Without
// a terminal, the input is the pipe of l, or else /dev/null.
func takeInput(l launch) error {
	if l.Pipe != 0 {
		return unix.Dup3(l.Pipe, 0, 0)
	}
	if l.Terminal == "" {
		fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return errors.Join(err, unix.Dup3(fd, 0, 0), unix.Close(fd))
	}
	fd, err := unix.Open(l.Terminal, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetInt(fd, unix.TIOCSCTTY, 0), unix.Dup3(fd, 0, 0), unix.Dup3(fd, 1, 0), unix.Dup3(fd, 2, 0))
}

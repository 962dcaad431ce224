package process

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/runner"
	"warden/executor/refresh"
	"warden/taskspec"
)

// Clients attach to a runner.Console in the supervisor, which already reads the program's output
// for the log. No process of the task ever has the console's socket or a connection to it.
//
// The program's input reaches the task as init's standard input:
//
//	the task has            init's standard input is
//	a terminal              a socket, over which init sends the terminal before the program starts
//	only Container.Stdin    a pipe, which the program inherits
//	neither                 /dev/null

// Attach connects a client to the program; see executor.Attacher. It also fails with CodeLimited if
// too many clients are attached. If the task is killed while a client lags behind, the output that
// the task's terminal still holds is lost.
func (t *task) Attach(ctx context.Context, s executor.Streams) (<-chan error, error) {
	op := "attaching to task " + t.id
	if t.hasEnded() {
		return nil, warden.Recode(warden.CodeConflict, op, runner.ErrGone)
	}
	done, err := runner.Attach(ctx, t.dir, s)
	return done, warden.Wrap(op, err)
}

// Signal sends the program a signal; see executor.Signaller. The daemon sends the signal itself, so
// it also reaches a task that an older version started.
func (t *task) Signal(_ context.Context, name string) error {
	op := "sending a signal to task " + t.id
	n := unix.Signal(taskspec.SignalNumber(name))
	if n == 0 {
		return warden.Errorf(warden.CodeInvalid, op, "there is no signal %.40q", name)
	}
	found, err := t.withInit(func(init refresh.Init) error {
		if n != unix.SIGKILL {
			return init.Signal(n)
		}
		// The death of init kills every process in the PID namespace.
		if err := unix.PidfdSendSignal(init.FD, n, nil, 0); !errors.Is(err, unix.ESRCH) {
			return warden.Recode(warden.CodeInternal, "", os.NewSyscallError("pidfd_send_signal", err))
		}
		return nil
	})
	if err == nil && !found {
		return warden.Recode(warden.CodeConflict, op, runner.ErrGone)
	}
	return warden.Wrap(op, err)
}

// openConsole lets clients attach. If the daemon has asked for that, it then waits until the daemon
// has attached the first ones.
func (s *supervisor) openConsole() (err error) {
	c := s.job.Container
	// As in Docker, a terminal's input never ends, so that a client can detach from a shell.
	mode := runner.Input{Open: c.Stdin != "", Once: c.Stdin == taskspec.StdinOnce && !c.TTY}
	if s.console, err = runner.OpenConsole(s.job.Dir, mode); err != nil || !s.job.AwaitClient {
		return err
	}
	if err = writeFrame(s.daemon, report{Console: true}); err == nil {
		err = readFrame(s.answers, &connected{})
	}
	return warden.Recode(warden.CodeInternal, "waiting for a client to attach", err)
}

// openInput returns init's standard input, or nil for /dev/null.
func (s *supervisor) openInput() (theirs *os.File, err error) {
	switch c := s.job.Container; {
	case c.TTY:
		s.terminals, theirs, err = socketPair()
		return theirs, err
	case c.Stdin == "":
		return nil, nil
	}
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	s.console.Connect(ours, false)
	return theirs, s.giveToTask(theirs)
}

// takeTerminal connects the console to the program's terminal, if there is one. The program must be
// running, or an early Ctrl-C would reach no process. Init sent the terminal before any code of the
// task ran, and the supervisor reads no second message.
func (s *supervisor) takeTerminal() error {
	if s.terminals == nil {
		return nil
	}
	defer s.terminals.Close()
	var terminal *os.File
	if err := receiveFiles(int(s.terminals.Fd()), &terminal); err != nil {
		return warden.Recode(warden.CodeInternal, "receiving the task's terminal", err)
	}
	s.console.Connect(terminal, true)
	return nil
}

// shareTerminal sends the terminal to the supervisor, and replaces init's socket with /dev/null.
func shareTerminal(terminal *os.File) error {
	return errors.Join(sendFiles(0, terminal), takeInput(launch{}))
}

// hasPipe reports whether init's standard input is the pipe for the program.
func (j initJob) hasPipe() bool { return j.Container.Stdin != "" && !j.Container.TTY }

package gate

import (
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/health"
	"warden/executor/internal/runner"
)

// If the program is process 1, the gate starts a copy of itself, the runner, and then becomes the
// program. The runner takes over the health checks and commands. It has the program's rights and no
// others, and is not dumpable, so the task cannot reach its memory or its sockets. It survives all
// signals except SIGKILL and SIGSTOP, and the task does not depend on it.

// runnerVerb is the first argument that makes this binary run as a runner.
const runnerVerb = "internal-runner"

// RunnerName names the runner in messages.
const RunnerName = "Warden's runner (" + Path + " " + runnerVerb + ")"

// runnerFD is the runner's socket to the gate, on which it receives its duties.
const runnerFD = 3

// becomeProgram starts the runner, waits for the daemon's permission, and replaces this process
// with the program. It returns only on failure.
func becomeProgram(conn net.Conn, d duties, command []string) (Refusal, error) {
	if err := startRunner(d); err != nil {
		return Refusal{warden.CodeInternal, "starting " + RunnerName + ": " + err.Error(), "check whether the task's limits on processes and memory are too low", 0}, nil
	}
	if _, err := conn.Write([]byte(WordHere)); err != nil {
		return Refusal{}, err
	}
	if err := Await(conn, WordRun); err != nil {
		return Refusal{}, err
	}
	path, err := find(command[0])
	if err == nil {
		err = syscall.Exec(path, command, d.env) // closes conn, which the daemon waits for
	}
	return refused(command[0], err), nil
}

// startRunner starts the runner, hands it the duties, and returns when the runner is protected.
func startRunner(d duties) error {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	_, err = syscall.ForkExec(Path, []string{Path, runnerVerb},
		&syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2, uintptr(fds[1])}, Sys: &syscall.SysProcAttr{Setsid: true}})
	unix.Close(fds[1])
	conn, connErr := connOf(fds[0])
	if err := errors.Join(err, connErr); err != nil {
		return err
	}
	defer conn.Close()
	err = errors.Join(SendVariables(conn, d.variables), SendSocket(conn, CommandsPacket(d.pids), d.commands))
	if err == nil && d.checks != nil {
		err = SendSocket(conn, strings.Join(append([]string{WordChecks}, d.checks.command...), "\x00"), d.checks.socket)
	}
	if err == nil {
		_, err = io.WriteString(conn, WordRun)
	}
	if err != nil || Await(conn, WordHere) != nil {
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
	runner.StaySmall()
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
	if err == nil {
		err = d.readEnv()
	}
	if err != nil {
		return err
	}
	runner.ReserveThreads(d.pids)
	reaper := d.serve(mark)
	if _, err := io.WriteString(conn, WordHere); err != nil {
		return err
	}
	conn.Close()
	_, err = reaper.Until(0)
	return err
}

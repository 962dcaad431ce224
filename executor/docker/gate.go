package docker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/runner"
)

// gateVerb is the first argument that makes this binary run as a gate.
const gateVerb = "internal-gate"

// gateFailed is the exit code of a gate that fails or is never released. docker run uses the same
// code for its own failures.
const gateFailed = 125

// The daemon and the gate exchange these words in this order, one per packet. Instead of
// wordRunning, the gate may send a refusal as JSON.
const (
	// The daemon asks the gate to respond.
	wordHello = "hello"
	// The gate responds, which proves that it was alive when the daemon opened its pidfd.
	wordHere = "here"
	// The daemon sends the socket for runner.Server, which is attached. The task's limit on
	// processes follows after a zero byte.
	wordCommands = "commands"
	// The daemon sends the health check, if the task has one. Each argument of the command follows
	// after a zero byte, and the socket for health.Runner is attached.
	wordChecks = "checks"
	// The daemon waits for a client, if the task asks for one. The gate then drops its deadline.
	wordWait = "wait"
	// If the program is to be process 1, the daemon asks for a runner, and the gate answers with
	// wordHere. After wordRun, the gate becomes the program, which closes the connection.
	wordRunner = "runner"
	// The daemon reports that the secrets are in place and the program may start.
	wordRun = "run"
	// The daemon sends this word instead of wordRun if the program may access the gate's entry in
	// /proc. Some images write their logs to /proc/1/fd/1.
	wordRunOpen = "open"
	// The gate reports that the program is running.
	wordRunning = "running"
	// The daemon has recorded the task, so the gate may outlive the connection.
	wordKeep  = "keep"
	packetMax = 4 << 10
)

// refusal tells the daemon why the gate could not start the program.
type refusal struct {
	Code       warden.Code
	Text, Hint string
	Exit       int // the code of an executor.ProgramError, or 0
}

func (r refusal) err() error {
	err := warden.Errorf(r.Code, "starting the command", "%s", r.Text)
	if r.Hint != "" {
		err = warden.Hint(err, r.Hint)
	}
	if r.Exit == executor.CodeNotFound || r.Exit == executor.CodeCannotRun {
		err = &executor.ProgramError{Code: r.Exit, Err: err}
	}
	return err
}

// Main runs this process as a gate or a runner and exits if args (os.Args) ask for that. Otherwise
// it returns false. Call it first in main, and in TestMain of tests that start tasks.
func Main(args []string) (handled bool) {
	var err error
	code := gateFailed
	switch {
	case len(args) > 1 && args[1] == gateVerb:
		code, err = gate(args[2:])
	case len(args) > 1 && args[1] == runnerVerb:
		err = runRunner()
	default:
		return false
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "warden:", err) // appears in the task's log
	}
	os.Exit(code)
	return true
}

// gate is the main function of a task's process 1. It never sees a secret. The task controls the
// gate's environment variables, and therefore the settings of its Go runtime. On failure, the
// connection to the daemon is closed by the exit of the process.
func gate(command []string) (code int, err error) {
	runtime.GOMAXPROCS(1)
	// NewMark must come first, because an undumpable process does not own its files in /proc.
	mark := health.NewMark()
	// Keep the program from inspecting the gate's open files.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return gateFailed, err
	}
	dir, _ := os.Getwd()
	conn, err := net.Dial("unixpacket", gateSocket)
	if err != nil {
		return gateFailed, errors.New("this container belongs to a task of Warden and cannot be started by hand")
	}
	if err := conn.SetDeadline(time.Now().Add(gateTime)); err != nil {
		return gateFailed, err
	}
	if err := await(conn, wordHello); err != nil {
		return gateFailed, err
	}
	if _, err := conn.Write([]byte(wordHere)); err != nil {
		return gateFailed, err
	}
	duties, word, err := receiveDuties(conn)
	if err != nil {
		return gateFailed, err
	}
	if word != wordRun && word != wordRunOpen && word != wordRunner {
		return gateFailed, errAnswer
	}
	// refuse sends the reason to the daemon, which reports it.
	refuse := func(r refusal) (int, error) {
		b, _ := json.Marshal(r)
		_, _ = conn.Write(b)
		return gateFailed, nil
	}
	// Enter the working directory again, because the daemon may have mounted something on it.
	_ = os.Chdir(dir)
	// From here on, the gate needs none of the system calls that the filter denies.
	if err := confine.Apply(); err != nil {
		return refuse(refusal{warden.CodeInternal, "installing the seccomp filter: " + err.Error(), "the kernel and the engine must allow seccomp(2)", 0})
	}
	if word == wordRunner {
		r, err := becomeProgram(conn, duties, command)
		if err != nil {
			return gateFailed, err
		}
		return refuse(r)
	}
	if word == wordRunOpen {
		if err := unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0); err != nil {
			return gateFailed, err
		}
	}
	signals := make(chan os.Signal, 64)
	signal.Notify(signals) // catch every signal
	runner.ReserveThreads(duties.pids)
	pid, err := begin(command)
	if err != nil {
		return refuse(refused(command[0], err))
	}
	if _, err := conn.Write([]byte(wordRunning)); err != nil {
		return gateFailed, err
	}
	go func() { // ends with the process
		if await(conn, wordKeep) != nil {
			os.Exit(gateFailed)
		}
		_ = conn.Close()
		debug.FreeOSMemory()
	}()
	go func() { // ends with the process
		for s := range signals {
			if n, ok := s.(syscall.Signal); ok && forwards(n) {
				_ = unix.Kill(pid, n)
			}
		}
	}()
	return reap(duties.serve(mark), pid), nil
}

// forwards reports whether the gate passes a signal on to the program. The exceptions are the
// signals that the gate causes itself: the Go runtime uses SIGURG, and SIGPIPE comes when a command
// closes its input or the daemon hangs up.
func forwards(s unix.Signal) bool { return s != unix.SIGCHLD && s != unix.SIGURG && s != unix.SIGPIPE }

// errAnswer means that the gate received an unexpected packet.
var errAnswer = errors.New("the daemon sent an unexpected answer")

// await reads one packet and returns an error unless the packet is word.
func await(conn net.Conn, word string) error {
	got, err := receive(conn)
	if err == nil && got != word {
		err = errAnswer
	}
	return err
}

// receive reads one packet.
func receive(conn net.Conn) (string, error) {
	b := make([]byte, packetMax)
	n, err := conn.Read(b)
	return string(b[:n]), received(n, err)
}

// received turns the result of a read from the daemon into an error that explains the failure. It
// returns nil if the read delivered a packet.
func received(n int, err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the daemon did not release the task within %s", gateTime)
	case err != nil || n == 0:
		return errors.New("the daemon ended before it had recorded the task")
	}
	return nil
}

// begin starts the program with this process's environment, directory and output.
func begin(command []string) (pid int, err error) {
	// If the container has a terminal, it is the controlling terminal of the gate's session. The
	// program must then stay in that session, as its foreground job.
	if _, err := unix.IoctlGetUint32(0, unix.TIOCGPGRP); err == nil {
		return fork(command, &syscall.SysProcAttr{Foreground: true, Ctty: 0}, 0, 1, 2)
	}
	return fork(command, &syscall.SysProcAttr{Setsid: true}, 0, 1, 2)
}

// fork starts a program with this process's environment and working directory. The program gets
// files as its file descriptors 0, 1 and 2.
func fork(command []string, session *syscall.SysProcAttr, files ...uintptr) (pid int, err error) {
	path, err := find(command[0])
	if err != nil {
		return 0, err
	}
	return syscall.ForkExec(path, command, &syscall.ProcAttr{Env: os.Environ(), Files: files, Sys: session})
}

// find returns the path of the named program. It returns ENOEXEC for a 32-bit program, which the
// seccomp filter would kill.
func find(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err == nil && confine.Foreign(path) {
		err = unix.ENOEXEC
	}
	return path, err
}

// refused converts an error of begin into a refusal. The code is CodeInvalid if the program can
// never run.
func refused(name string, err error) refusal {
	name = fmt.Sprintf("%.200q", name)
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return refusal{warden.CodeInvalid, name + ": the image does not have this program or its interpreter", "check the command and the image's PATH", executor.CodeNotFound}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EISDIR):
		return refusal{warden.CodeInvalid, name + ": the task's user may not run this program",
			"the file and its directories need the x permission for the image's user, or for others if the image has no user", executor.CodeCannotRun}
	case errors.Is(err, unix.ENOEXEC):
		return refusal{warden.CodeInvalid, name + ": the program or its interpreter is not an executable for " + nodePlatform, "a script must begin with #! and the path of its interpreter", executor.CodeCannotRun}
	case errors.Is(err, unix.E2BIG):
		return refusal{warden.CodeInvalid, "the arguments and the environment are too long", "", executor.CodeCannotRun}
	}
	return refusal{warden.CodeInternal, name + ": " + err.Error(), "", 0}
}

// reap reaps children until the program exits, and returns the program's exit code. If a signal
// killed the program, the code is 128 plus the signal's number.
func reap(reaper *confine.Reaper, program int) int {
	status, err := reaper.Until(program)
	switch {
	case err != nil:
		return gateFailed
	case status.Signaled():
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}

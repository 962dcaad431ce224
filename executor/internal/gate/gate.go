// Package gate is the first process of a task's container on a Docker Engine, and its protocol with
// the daemon. Package docker explains the gate's job, and holds the daemon's side.
//
// The gate is part of the small helper binary, which starts several times as fast as the daemon's.
// It must therefore not import the client of the engine.
package gate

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
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/copier"
	"warden/executor/internal/runner"
)

// Verb is the first argument that makes this binary run as a gate.
const Verb = "internal-gate"

// gateFailed is the exit code of a gate that fails or is never released. docker run uses the same
// code for its own failures.
const gateFailed = 125

// Main runs this process as a gate, a runner or a copier and exits if args (os.Args) ask for that.
// Otherwise it returns false.
func Main(args []string) (handled bool) {
	var err error
	code := gateFailed
	switch {
	case len(args) > 1 && args[1] == Verb:
		code, err = gate(args[2:])
	case len(args) > 1 && args[1] == runnerVerb:
		err = runRunner()
	case len(args) > 1 && args[1] == copier.Verb:
		code = copier.Main(args[2:])
	default:
		return false
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "warden:", err) // appears in the task's log
	}
	os.Exit(code)
	return true
}

// gate is the main function of a task's process 1. It reads only the secrets that become
// variables. The task controls the gate's own environment, and therefore the settings of its Go
// runtime. On failure, the connection to the daemon is closed by the exit of the process.
func gate(command []string) (code int, err error) {
	runner.StaySmall()
	// NewMark must come first, because an undumpable process does not own its files in /proc.
	mark := health.NewMark()
	// Keep the program from inspecting the gate's open files.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return gateFailed, err
	}
	dir, _ := os.Getwd()
	conn, err := net.Dial("unixpacket", Socket)
	if err != nil {
		return gateFailed, errors.New("this container belongs to a task of Warden and cannot be started by hand")
	}
	if err := conn.SetDeadline(time.Now().Add(Timeout)); err != nil {
		return gateFailed, err
	}
	if err := Await(conn, WordHello); err != nil {
		return gateFailed, err
	}
	if _, err := conn.Write([]byte(WordHere)); err != nil {
		return gateFailed, err
	}
	duties, word, err := receiveDuties(conn)
	if err != nil {
		return gateFailed, err
	}
	if word != WordRun && word != WordRunOpen && word != WordRunner {
		return gateFailed, errAnswer
	}
	// refuse sends the reason to the daemon, which reports it.
	refuse := func(r Refusal) (int, error) {
		b, _ := json.Marshal(r)
		_, _ = conn.Write(b)
		return gateFailed, nil
	}
	// Enter the working directory again, because the daemon may have mounted something on it.
	_ = os.Chdir(dir)
	// From here on, the gate needs none of the system calls that the filter denies.
	if err := confine.Apply(); err != nil {
		return refuse(Refusal{warden.CodeInternal, "installing the seccomp filter: " + err.Error(), "the kernel and the engine must allow seccomp(2)", 0})
	}
	if err := duties.readEnv(); err != nil {
		return refuse(Refusal{warden.CodeInvalid, err.Error(), warden.HintOf(err), 0})
	}
	runner.DefaultSignals()
	if word == WordRunner {
		r, err := becomeProgram(conn, duties, command)
		if err != nil {
			return gateFailed, err
		}
		return refuse(r)
	}
	if word == WordRunOpen {
		if err := unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0); err != nil {
			return gateFailed, err
		}
	}
	signals := make(chan os.Signal, 64)
	signal.Notify(signals) // catch every signal
	runner.ReserveThreads(duties.pids)
	pid, err := begin(command, duties.env)
	if err != nil {
		return refuse(refused(command[0], err))
	}
	if _, err := conn.Write([]byte(WordRunning)); err != nil {
		return gateFailed, err
	}
	go func() { // ends with the process
		if Await(conn, WordKeep) != nil {
			os.Exit(gateFailed)
		}
		_ = conn.Close()
	}()
	go func() { // ends with the process
		for s := range signals {
			if n, ok := s.(syscall.Signal); ok && Forwards(n) {
				_ = unix.Kill(pid, n)
			}
		}
	}()
	return reap(duties.serve(mark), pid), nil
}

// Forwards reports whether the gate passes a signal on to the program. The exceptions are the
// signals that the gate causes itself: the Go runtime uses SIGURG, and SIGPIPE comes when a command
// closes its input or the daemon hangs up.
func Forwards(s unix.Signal) bool { return s != unix.SIGCHLD && s != unix.SIGURG && s != unix.SIGPIPE }

// begin starts the program with this process's directory and output.
func begin(command, env []string) (pid int, err error) {
	// If the container has a terminal, it is the controlling terminal of the gate's session. The
	// program must then stay in that session, as its foreground job.
	if _, err := unix.IoctlGetUint32(0, unix.TIOCGPGRP); err == nil {
		return fork(command, env, &syscall.SysProcAttr{Foreground: true, Ctty: 0}, 0, 1, 2)
	}
	return fork(command, env, &syscall.SysProcAttr{Setsid: true}, 0, 1, 2)
}

// fork starts a program in this process's working directory. The program gets files as its file
// descriptors 0, 1 and 2.
func fork(command, env []string, session *syscall.SysProcAttr, files ...uintptr) (pid int, err error) {
	path, err := find(command[0])
	if err != nil {
		return 0, err
	}
	return syscall.ForkExec(path, command, &syscall.ProcAttr{Env: env, Files: files, Sys: session})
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
func refused(name string, err error) Refusal {
	name = fmt.Sprintf("%.200q", name)
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return Refusal{warden.CodeInvalid, name + ": the image does not have this program or its interpreter", "check the command and the image's PATH", executor.CodeNotFound}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EISDIR):
		return Refusal{warden.CodeInvalid, name + ": the task's user may not run this program",
			"the file and its directories need the x permission for the image's user, or for others if the image has no user", executor.CodeCannotRun}
	case errors.Is(err, unix.ENOEXEC):
		return Refusal{warden.CodeInvalid, name + ": the program or its interpreter is not an executable for " + Platform, "a script must begin with #! and the path of its interpreter", executor.CodeCannotRun}
	case errors.Is(err, unix.E2BIG):
		return Refusal{warden.CodeInvalid, "the arguments and the environment are too long", "", executor.CodeCannotRun}
	}
	return Refusal{warden.CodeInternal, name + ": " + err.Error(), "", 0}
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

// Platform is the platform that programs must be built for to run on this node.
const Platform = "linux/" + runtime.GOARCH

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
	"warden/executor/confine"
	"warden/executor/health"
)

// gateVerb makes this binary a gate.
const gateVerb = "internal-gate"

// gateFailed is the exit code of a gate that was not let through, as docker run has it for its own failures.
const gateFailed = 125

// What daemon and gate say to each other, each a packet of its own, in this order. In the place of wordRunning the gate may send a
// refusal as JSON.
const (
	wordHello   = "hello"   // daemon: are you there?
	wordHere    = "here"    // gate, which proves that it lived when its pidfd was opened
	wordChecks  = "checks"  // daemon, for a task with a health check: its command, with a zero byte before each word, and the socket; see health.Runner
	wordRun     = "run"     // daemon: the secrets are in place
	wordRunOpen = "open"    // daemon: the same, and the program may look at the gate: images log to /proc/1/fd/1
	wordRunning = "running" // gate: the program runs
	wordKeep    = "keep"    // daemon: the task is on record, go on without me
	packetMax   = 4 << 10
)

// refusal is why the gate could not start the program.
type refusal struct {
	Code       warden.Code
	Text, Hint string
}

func (r refusal) err() error {
	err := warden.Errorf(r.Code, "starting the command", "%s", r.Text)
	if r.Hint != "" {
		err = warden.Hint(err, r.Hint)
	}
	return err
}

// Main does the job of a gate if args, which are os.Args, say so, and does not return then. Else it reports false. It belongs
// first in main, and in TestMain of tests that start tasks.
func Main(args []string) (handled bool) {
	if len(args) < 2 || args[1] != gateVerb {
		return false
	}
	code, err := gate(args[2:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "warden:", err) // on the task's log
	}
	os.Exit(code)
	return true
}

// gate is the life of a task's process 1. It knows no secret. The environment, and with it Go's runtime, is the task's to set. The
// connection ends with the process.
func gate(command []string) (code int, err error) {
	runtime.GOMAXPROCS(1)
	mark := health.NewMark()                                             // while its own folder in /proc is its own
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil { // what it has open is not the program's to look at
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
	checks, word, err := receiveChecks(conn)
	if err == nil && checks != nil {
		word, err = receive(conn)
	}
	if err != nil {
		return gateFailed, err
	}
	if word != wordRun && word != wordRunOpen {
		return gateFailed, errAnswer
	}
	refuse := func(r refusal) (int, error) { // the daemon tells
		b, _ := json.Marshal(r)
		_, _ = conn.Write(b)
		return gateFailed, nil
	}
	_ = os.Chdir(dir)                       // what the task has mounted there has come since
	if err := confine.Apply(); err != nil { // the gate itself needs none of these calls any more
		return refuse(refusal{warden.CodeInternal, "installing the seccomp filter: " + err.Error(), "the kernel and the engine must allow seccomp(2)"})
	}
	if word == wordRunOpen {
		if err := unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0); err != nil {
			return gateFailed, err
		}
	}
	signals := make(chan os.Signal, 64)
	signal.Notify(signals) // all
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
			if n, ok := s.(syscall.Signal); ok && n != unix.SIGCHLD && n != unix.SIGURG { // the latter is Go's own
				_ = unix.Kill(pid, n)
			}
		}
	}()
	reaper := &confine.Reaper{}
	if checks != nil {
		reaper = confine.NewReaper()
		runner := &health.Runner{Start: checks.start, Reaper: reaper, Mark: mark}
		go runner.Serve(checks.socket) // ends with the process
	}
	return reap(reaper, pid), nil
}

// errAnswer refuses a packet out of order.
var errAnswer = errors.New("the daemon sent an unexpected answer")

// await reads one packet and wants it to be word.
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

// received says what it means that a read of n bytes ended with err.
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
	return fork(command, 0, 1, 2)
}

// fork starts a program with this process's environment and directory, and these files.
func fork(command []string, files ...uintptr) (pid int, err error) {
	path, err := exec.LookPath(command[0])
	if err != nil {
		return 0, err
	}
	if confine.Foreign(path) {
		return 0, unix.ENOEXEC
	}
	return syscall.ForkExec(path, command, &syscall.ProcAttr{Env: os.Environ(), Files: files, Sys: &syscall.SysProcAttr{Setsid: true}})
}

// refused says why begin failed. Code is CodeInvalid where the program can never run.
func refused(name string, err error) refusal {
	name = fmt.Sprintf("%.200q", name)
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		return refusal{warden.CodeInvalid, name + ": the image does not have this program or its interpreter", "check the command and the image's PATH"}
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.EISDIR):
		return refusal{warden.CodeInvalid, name + ": the task's user may not run this program",
			"the file and its directories need the x permission for the image's user, or for others if the image has no user"}
	case errors.Is(err, unix.ENOEXEC):
		return refusal{warden.CodeInvalid, name + ": it or its interpreter is no program for " + nodePlatform, "a script begins with #! and its interpreter"}
	case errors.Is(err, unix.E2BIG):
		return refusal{warden.CodeInvalid, "the arguments and the environment are too long", ""}
	}
	return refusal{warden.CodeInternal, name + ": " + err.Error(), ""}
}

// reap waits for all children until the program ends, and returns its exit code, 128 + number for a signal.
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

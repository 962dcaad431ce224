package health

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor/confine"
	"warden/executor/internal/drain"
	"warden/executor/internal/foster"
	"warden/internal/unixsocket"
)

// Runner runs a task's health checks from a process that has the rights of the task's program.
type Runner struct {
	// Start starts the check's command in a new session, with the same privileges and environment
	// as the program. The command writes to output.
	Start  func(output *os.File) (pid int, err error)
	Reaper *confine.Reaper // reaps all children of this process
	Mark   *Mark
	// StartParent starts a foster parent, which passes the socket to foster.Serve. Leave it nil if
	// the runner shares the PID namespace of its checks, and so reaps their orphans itself.
	StartParent func(socket *os.File) (pid int, err error)

	left      leftovers
	parent    *foster.Parent // nil until zombies pile up
	tolerated int            // the number of zombies at the last call of StartParent
}

// Serve accepts the daemon's requests on the socket that Prepare created, and runs one check for
// each. It returns only when the socket fails.
func (r *Runner) Serve(socket *os.File) error {
	l, err := net.FileListener(socket)
	socket.Close()
	if err != nil {
		return err
	}
	defer l.Close()
	for {
		conn, err := unixsocket.Accept(l)
		if err != nil {
			return err
		}
		r.answer(conn)
		conn.Close()
	}
}

// requestTime is how long Runner waits for the request after the daemon has connected.
const requestTime = 10 * time.Second

// answer reads one request from conn, runs the check, and writes the answer.
func (r *Runner) answer(conn net.Conn) {
	b := make([]byte, packetMax)
	_ = conn.SetDeadline(time.Now().Add(requestTime))
	n, err := conn.Read(b)
	var asked request
	if err != nil || json.Unmarshal(b[:n], &asked) != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{})
	gone := make(chan struct{})
	go func() { // ends with the connection
		defer close(gone)
		// The daemon sends no more data, so this read waits for a hangup.
		_, _ = conn.Read(make([]byte, 1))
	}()
	if b, err = json.Marshal(r.check(asked.Timeout, gone)); err == nil {
		_, _ = conn.Write(b)
	}
	conn.Close()
	<-gone
}

// endTime delays the answer about a check that was killed or that found no memory. When a program
// that is process 1 exits, the kernel kills the running check and refuses new ones with ENOMEM. A
// runner outside the program's PID namespace exits a moment later, and must not report a failure.
const endTime = 500 * time.Millisecond

// check runs the command until it exits, the timeout passes, or gone is closed.
func (r *Runner) check(timeout time.Duration, gone <-chan struct{}) (a answer) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return answer{Problem: err.Error()}
	}
	defer ours.Close() // As in Docker, a leftover that writes later gets SIGPIPE.
	pid, wait := r.start(theirs)
	theirs.Close()
	ended := make(chan foster.End, 1)
	go func() { ended <- wait() }() // ends with the command
	var kept tail
	finish := drain.Copy(&kept, ours)
	late := time.NewTimer(timeout)
	defer late.Stop()
	aborted := true
	select {
	case end := <-ended:
		aborted, a.Code, a.Problem = false, end.Status.ExitStatus(), end.Problem
		if end.Status.Signaled() {
			a.Code = 128 + int(end.Status.Signal())
		}
		if end.Status.Signal() == unix.SIGKILL {
			time.Sleep(endTime)
		}
	case <-late.C:
		a.Late = true
	case <-gone:
	}
	if pid != 0 && (aborted || r.Mark.own == nil) {
		// Killing the process group works even without a mark.
		_ = unix.Kill(-pid, syscall.SIGKILL)
	}
	if r.parent != nil {
		r.left.settle(aborted, r.parent.PID)
	} else if r.Mark.own != nil {
		r.left.settle(aborted, 0)
	}
	finish()
	a.Output = kept.bytes
	return a
}

// zombiesMax is the number of new zombies at which the runner starts a foster parent. Most tasks
// never need that process, which costs memory and has about six threads itself.
const zombiesMax = 6

// start starts the command, and returns a function that waits for its end. pid is 0 unless the
// command is a child of this process.
func (r *Runner) start(output *os.File) (pid int, wait func() foster.End) {
	if r.parent == nil && r.StartParent != nil && r.left.zombies >= r.tolerated+zombiesMax {
		r.tolerated = r.left.zombies
		r.parent, _ = foster.New(func(socket *os.File) error { // Checks also work without a parent.
			_, _, err := r.fork(r.StartParent, socket)
			return err
		})
	}
	if r.parent != nil {
		if wait, err := r.parent.Start(output); err == nil {
			return 0, wait
		}
		r.parent.Close()
		r.parent = nil
	}
	pid, status, err := r.fork(r.Start, output)
	if err != nil {
		if errors.Is(err, unix.ENOMEM) {
			time.Sleep(endTime)
		}
		return 0, func() foster.End { return foster.End{Problem: err.Error()} }
	}
	return pid, func() foster.End { return foster.End{Status: <-status} }
}

// fork calls start with f, and marks the new child.
func (r *Runner) fork(start func(*os.File) (int, error), f *os.File) (int, <-chan syscall.WaitStatus, error) {
	return r.Reaper.Start(func() (pid int, err error) {
		err = r.Mark.give(func() error {
			pid, err = start(f)
			return err
		})
		return pid, err
	})
}

// tail keeps the last outputMax bytes of a check's output.
type tail struct {
	bytes []byte
	sum   int // bytes that were read since the last pause
}

// Reading is throttled, so that a check with endless output cannot make the runner use up the
// program's CPU time.
const (
	freely = 64 << 10 // bytes that are read between two pauses
	breath = time.Millisecond
)

func (t *tail) Write(b []byte) (int, error) {
	t.bytes = append(t.bytes, b...)
	if over := len(t.bytes) - outputMax; over > 0 {
		t.bytes = t.bytes[:copy(t.bytes, t.bytes[over:])]
	}
	if t.sum += len(b); t.sum > freely {
		t.sum = 0
		time.Sleep(breath)
	}
	return len(b), nil
}

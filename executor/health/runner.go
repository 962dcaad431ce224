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
	"warden/internal/drain"
	"warden/internal/unixsocket"
)

// Runner runs a task's health checks from a process that has the rights of the task's program.
type Runner struct {
	// Start starts the check's command in a new session, with the same privileges and environment
	// as the program. The command writes to output.
	Start  func(output *os.File) (pid int, err error)
	Reaper *confine.Reaper // reaps all children of this process
	Mark   *Mark

	left bool // whether processes of the previous check survived the sweep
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
	if r.left = r.left && !r.Mark.sweep(); r.left {
		return answer{Problem: "processes of an earlier check are still running"}
	}
	ours, theirs, err := os.Pipe()
	if err != nil {
		return answer{Problem: err.Error()}
	}
	defer ours.Close()
	pid, end, err := r.Reaper.Start(func() (pid int, err error) {
		err = r.Mark.give(func() error {
			pid, err = r.Start(theirs)
			return err
		})
		return pid, err
	})
	theirs.Close()
	if err != nil {
		if errors.Is(err, unix.ENOMEM) {
			time.Sleep(endTime)
		}
		return answer{Problem: err.Error()}
	}
	var kept tail
	finish := drain.Copy(&kept, ours)
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case status := <-end:
		a.Code = status.ExitStatus()
		if status.Signaled() {
			a.Code = 128 + int(status.Signal())
		}
		if status.Signal() == unix.SIGKILL {
			time.Sleep(endTime)
		}
	case <-late.C:
		a.Late = true
	case <-gone:
	}
	_ = unix.Kill(-pid, syscall.SIGKILL) // kill the process group, which works even without a mark
	r.left = !r.Mark.sweep()
	finish()
	a.Output = kept.bytes
	return a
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

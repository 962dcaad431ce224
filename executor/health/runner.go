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
)

// Runner runs the checks of a task in its process 1.
type Runner struct {
	// Start starts the command with the rights and the surroundings of the program, in a session of its own. It writes to output.
	Start  func(output *os.File) (pid int, err error)
	Reaper *confine.Reaper // which waits for all children of this process
	Mark   *Mark

	left bool // the last check did not end for good
}

// Serve does what the daemon asks for over the socket that Prepare made. It returns when the socket is of no use.
func (r *Runner) Serve(socket *os.File) error {
	l, err := net.FileListener(socket)
	socket.Close()
	if err != nil {
		return err
	}
	defer l.Close()
	for {
		conn, err := l.Accept()
		switch {
		case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE), errors.Is(err, unix.ENOBUFS), errors.Is(err, unix.ENOMEM):
			time.Sleep(time.Second)
			continue
		case err != nil:
			return err
		}
		r.answer(conn)
		conn.Close()
	}
}

// requestTime is how long a daemon may take to say what it wants.
const requestTime = 10 * time.Second

// answer runs one check.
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
		_, _ = conn.Read(make([]byte, 1)) // the daemon says nothing more
	}()
	if b, err = json.Marshal(r.check(asked.Timeout, gone)); err == nil {
		_, _ = conn.Write(b)
	}
	conn.Close()
	<-gone
}

// check runs the command, for as long as it may and somebody is interested.
func (r *Runner) check(timeout time.Duration, gone <-chan struct{}) (a answer) {
	if r.left = r.left && !r.Mark.sweep(); r.left {
		return answer{Problem: "processes of an earlier check do not end"}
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
		return answer{Problem: err.Error()}
	}
	var kept tail
	read := make(chan struct{})
	go func() { // ends when nobody has the output open any more, or with its deadline
		defer close(read)
		kept.read(ours)
	}()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case status := <-end:
		a.Code = status.ExitStatus()
		if status.Signaled() {
			a.Code = 128 + int(status.Signal())
		}
	case <-late.C:
		a.Late = true
	case <-gone:
	}
	_ = unix.Kill(-pid, syscall.SIGKILL) // also where marks do not work
	r.left = !r.Mark.sweep()
	_ = ours.SetReadDeadline(time.Now().Add(restTime))
	<-read
	a.Output = kept.bytes
	return a
}

// restTime is how long the rest of the output of a check may take that has ended.
const restTime = 100 * time.Millisecond

// tail keeps the end of an output.
type tail struct{ bytes []byte }

// Reading at full speed, process 1 would spend on an output without end what the program needs.
const (
	freely = 64 << 10 // bytes that are read at once
	breath = time.Millisecond
)

func (t *tail) read(from *os.File) {
	chunk, sum := make([]byte, 4<<10), 0
	for {
		n, err := from.Read(chunk)
		t.bytes = append(t.bytes, chunk[:n]...)
		if over := len(t.bytes) - outputMax; over > 0 {
			t.bytes = t.bytes[:copy(t.bytes, t.bytes[over:])]
		}
		if err != nil {
			return
		}
		if sum += n; sum > freely {
			sum = 0
			time.Sleep(breath)
		}
	}
}

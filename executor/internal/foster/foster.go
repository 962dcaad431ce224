// Package foster starts health checks through a process that reaps their orphans.
//
// If a task's program is process 1, the runner is outside the program's PID namespace. The kernel
// keeps orphans within their namespace, so the orphans of checks go to the program. If the program
// does not reap them, their zombies use up the task's limit on processes. The foster parent is a
// subreaper inside the namespace: it starts the checks, and so inherits their orphans.
//
// The parent has only the rights of a check. A task that kills or impersonates the parent can
// falsify its own health, which it can also do through the check.
//
// The parent first sends its process ID. For each check, the runner then sends a packet with two
// descriptors: the check's output, and a pipe for the End.
package foster

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor/confine"
)

const (
	patience = 3 * time.Second // for the parent to start, or to take a packet
	endMax   = 4 << 10         // bytes of an End
)

// End says how a check has ended.
type End struct {
	Status  syscall.WaitStatus
	Problem string // why the check could not start
}

// Parent is the runner's connection to a foster parent.
type Parent struct {
	PID  int // in the task's PID namespace
	conn *net.UnixConn
}

// New starts a foster parent, and waits until the parent is ready. The function start must create
// a process that passes the socket to Serve.
func New(start func(socket *os.File) error) (*Parent, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "parent"), os.NewFile(uintptr(fds[1]), "runner")
	defer ours.Close()
	if err := errors.Join(start(theirs), theirs.Close()); err != nil {
		return nil, err
	}
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, err
	}
	b := make([]byte, 16)
	_ = conn.SetReadDeadline(time.Now().Add(patience))
	n, _ := conn.Read(b)
	pid, err := strconv.Atoi(string(b[:n]))
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &Parent{PID: pid, conn: conn.(*net.UnixConn)}, nil
}

// Close makes the parent exit.
func (p *Parent) Close() { p.conn.Close() }

// Start asks the parent to run one check, which writes to output. The function wait blocks until
// the check has ended. If the parent dies first, wait reports that SIGKILL has ended the check.
func (p *Parent) Start(output *os.File) (wait func() End, err error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	_ = p.conn.SetWriteDeadline(time.Now().Add(patience))
	if _, _, err := p.conn.WriteMsgUnix([]byte{0}, unix.UnixRights(int(output.Fd()), int(theirs.Fd())), nil); err != nil {
		return nil, errors.Join(err, ours.Close())
	}
	return func() End {
		defer ours.Close()
		end := End{Status: syscall.WaitStatus(unix.SIGKILL)}
		_ = json.NewDecoder(io.LimitReader(ours, endMax)).Decode(&end)
		return end
	}, nil
}

// Serve makes this process a foster parent, which calls start for each check. It returns when the
// runner hangs up.
func Serve(socket *os.File, start func(output *os.File) (pid int, err error)) error {
	// The parent must survive a program that signals all processes. It catches the signals,
	// because checks would inherit the effect of signal.Ignore.
	signal.Notify(make(chan os.Signal, 1))
	conn, err := net.FileConn(socket)
	if err := errors.Join(err, unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)); err != nil {
		return err
	}
	reaper := confine.NewReaper()
	go reaper.Until(0) // ends with the process
	if _, err := io.WriteString(conn, strconv.Itoa(os.Getpid())); err != nil {
		return err
	}
	for {
		output, result, err := receive(conn.(*net.UnixConn))
		if err != nil {
			return err
		}
		_, status, err := reaper.Start(func() (int, error) { return start(output) })
		output.Close()
		go func() { // ends with the check
			defer result.Close()
			if err != nil {
				_ = json.NewEncoder(result).Encode(End{Problem: err.Error()})
			} else {
				_ = json.NewEncoder(result).Encode(End{Status: <-status})
			}
		}()
	}
}

// receive returns the files of the runner's next packet.
func receive(conn *net.UnixConn) (output, result *os.File, err error) {
	rights := make([]byte, unix.CmsgSpace(8))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), rights)
	if err != nil {
		return nil, nil, err
	}
	if messages, _ := unix.ParseSocketControlMessage(rights[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 2 {
			return os.NewFile(uintptr(fds[0]), "output"), os.NewFile(uintptr(fds[1]), "result"), nil
		}
	}
	return nil, nil, io.ErrUnexpectedEOF
}

package gate

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/runner"
	"warden/internal/running/hosttasks"
)

// Paths of the gate binary and of its socket inside a container.
const (
	Path   = "/.warden/init"
	Socket = hosttasks.GateSocket
)

// Timeout limits the time from the start of the gate to its release.
const Timeout = time.Minute

// The daemon and the gate exchange these words in this order, one per packet. Instead of
// WordRunning, the gate may send a refusal as JSON.
const (
	// The daemon asks the gate to respond.
	WordHello = "hello"
	// The gate responds, which proves that it was alive when the daemon opened its pidfd.
	WordHere = "here"
	// The daemon names a secret that becomes an environment variable, in one packet for each. The
	// name of the variable and the path of the file each follow after a zero byte.
	WordVariable = "variable"
	// The daemon sends the socket for runner.Server, which is attached. The task's limit on
	// processes follows after a zero byte.
	WordCommands = "commands"
	// The daemon sends the health check, if the task has one. Each argument of the command follows
	// after a zero byte, and the socket for health.Runner is attached.
	WordChecks = "checks"
	// The daemon waits for a client, if the task asks for one. The gate then drops its deadline.
	WordWait = "wait"
	// If the program is to be process 1, the daemon asks for a runner, and the gate answers with
	// WordHere. After WordRun, the gate becomes the program, which closes the connection.
	WordRunner = "runner"
	// The daemon reports that the secrets are in place and the program may start.
	WordRun = "run"
	// The daemon sends this word instead of WordRun if the program may access the gate's entry in
	// /proc. Some images write their logs to /proc/1/fd/1.
	WordRunOpen = "open"
	// The gate reports that the program is running.
	WordRunning = "running"
	// The daemon has recorded the task, so the gate may outlive the connection.
	WordKeep  = "keep"
	PacketMax = 4 << 10
)

// Refusal tells the daemon why the gate could not start the program.
type Refusal struct {
	Code       warden.Code
	Text, Hint string
	Exit       int // the code of an executor.ProgramError, or 0
}

// Err returns the refusal as an error.
func (r Refusal) Err() error {
	err := warden.Errorf(r.Code, "starting the command", "%s", r.Text)
	if r.Hint != "" {
		err = warden.Hint(err, r.Hint)
	}
	if r.Exit == executor.CodeNotFound || r.Exit == executor.CodeCannotRun {
		err = &executor.ProgramError{Code: r.Exit, Err: err}
	}
	return err
}

// ChecksMax is the maximum size of a WordChecks packet, in bytes.
const ChecksMax = 32 << 10

// CommandsPacket returns the WordCommands packet for a task with this limit on processes.
func CommandsPacket(pids int64) string { return WordCommands + "\x00" + strconv.FormatInt(pids, 10) }

// SendSocket sends a packet with a socket attached.
func SendSocket(conn *net.UnixConn, packet string, socket *os.File) error {
	_, _, err := conn.WriteMsgUnix([]byte(packet), unix.UnixRights(int(socket.Fd())), nil)
	return err
}

// SendVariables sends a WordVariable packet for each variable.
func SendVariables(conn io.Writer, all []runner.SecretVariable) error {
	for _, v := range all {
		if _, err := io.WriteString(conn, WordVariable+"\x00"+v.Name+"\x00"+v.Path); err != nil {
			return err
		}
	}
	return nil
}

// errAnswer means that the gate received an unexpected packet.
var errAnswer = errors.New("the daemon sent an unexpected answer")

// Await reads one packet and returns an error unless the packet is word.
func Await(conn net.Conn, word string) error {
	got, err := receive(conn)
	if err == nil && got != word {
		err = errAnswer
	}
	return err
}

// receive reads one packet.
func receive(conn net.Conn) (string, error) {
	b := make([]byte, PacketMax)
	n, err := conn.Read(b)
	return string(b[:n]), received(n, err)
}

// received turns the result of a read from the daemon into an error that explains the failure. It
// returns nil if the read delivered a packet.
func received(n int, err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the daemon did not release the task within %s", Timeout)
	case err != nil || n == 0:
		return errors.New("the daemon ended before it had recorded the task")
	}
	return nil
}

package docker

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/health"
)

// checks holds the command and the socket with which a gate runs the task's health check.
type checks struct {
	command []string
	socket  *os.File
}

// checksMax is the maximum size of a wordChecks packet, in bytes.
const checksMax = 32 << 10

// giveChecks sends the health check's command and socket to the gate. It does nothing if the task
// has no health check.
func (e *Executor) giveChecks(g *gateConn, spec executor.Spec, img image) error {
	const op = "giving the task its health check"
	plan := spec.Health.Over(img.health)
	if err := plan.Check(); err != nil {
		return warden.Wrap(op, err)
	}
	command := plan.Command(img.shell)
	if len(command) == 0 {
		return nil
	}
	packet := strings.Join(append([]string{wordChecks}, command...), "\x00")
	if len(packet) > checksMax {
		return warden.Errorf(warden.CodeTooLarge, op, "the command is longer than %d bytes", checksMax)
	}
	socket, err := health.Prepare(e.taskDir(spec.TaskID), plan)
	if err != nil {
		return err
	}
	defer socket.Close()
	_, _, err = g.WriteMsgUnix([]byte(packet), unix.UnixRights(int(socket.Fd())), nil)
	return warden.Recode(warden.CodeInternal, op, err)
}

// receiveChecks reads one packet. If giveChecks sent the packet, the result is c. A task without a
// health check gets no such packet, so receiveChecks returns the next word of the protocol instead.
func receiveChecks(conn net.Conn) (c *checks, word string, err error) {
	b, rights := make([]byte, checksMax), make([]byte, unix.CmsgSpace(4))
	n, rn, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(b, rights)
	if err := received(n, err); err != nil {
		return nil, "", err
	}
	words := strings.Split(string(b[:n]), "\x00")
	if words[0] != wordChecks {
		return nil, words[0], nil
	}
	messages, err := unix.ParseSocketControlMessage(rights[:rn])
	if err != nil || len(messages) != 1 || len(words) < 2 {
		return nil, "", errors.Join(err, errAnswer)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return nil, "", errors.Join(err, errAnswer)
	}
	return &checks{words[1:], os.NewFile(uintptr(fds[0]), "checks")}, "", nil
}

// start starts the health check command in the same way as begin starts the program.
func (c *checks) start(output *os.File) (pid int, err error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, err
	}
	defer null.Close()
	pid, err = fork(c.command, null.Fd(), output.Fd(), output.Fd())
	if search, ok := errors.AsType[*exec.Error](err); ok {
		err = search.Err
	}
	if err != nil {
		return 0, fmt.Errorf("%.200q: %w", c.command[0], err)
	}
	return pid, nil
}

package docker

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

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
	return warden.Recode(warden.CodeInternal, op, sendSocket(g.UnixConn, packet, socket))
}

// receiveDuties reads the packets that bring a socket, and the next word of the protocol.
func receiveDuties(conn net.Conn) (d duties, word string, err error) {
	b, rights := make([]byte, checksMax), make([]byte, unix.CmsgSpace(4))
	for {
		n, rn, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(b, rights)
		if err := received(n, err); err != nil {
			return d, "", err
		}
		words := strings.Split(string(b[:n]), "\x00")
		if words[0] == wordWait {
			if err := conn.SetDeadline(time.Time{}); err != nil {
				return d, "", err
			}
			continue
		}
		if rn == 0 {
			return d, words[0], nil
		}
		messages, err := unix.ParseSocketControlMessage(rights[:rn])
		if err != nil || len(messages) != 1 {
			return d, "", errors.Join(err, errAnswer)
		}
		fds, err := unix.ParseUnixRights(&messages[0])
		if err != nil || len(fds) != 1 {
			return d, "", errors.Join(err, errAnswer)
		}
		switch socket := os.NewFile(uintptr(fds[0]), words[0]); {
		case words[0] == wordCommands && len(words) > 1:
			d.pids, _ = strconv.ParseInt(words[1], 10, 64)
			d.commands = socket
		case words[0] == wordChecks && len(words) > 1:
			d.checks = &checks{words[1:], socket}
		default:
			return d, "", errAnswer
		}
	}
}

// start starts the health check command in the same way as begin starts the program.
func (c *checks) start(output *os.File) (pid int, err error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, err
	}
	defer null.Close()
	pid, err = fork(c.command, &syscall.SysProcAttr{Setsid: true}, null.Fd(), output.Fd(), output.Fd())
	if search, ok := errors.AsType[*exec.Error](err); ok {
		err = search.Err
	}
	if err != nil {
		return 0, fmt.Errorf("%.200q: %w", c.command[0], err)
	}
	return pid, nil
}

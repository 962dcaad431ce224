package gate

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

	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/runner"
)

// duties holds the sockets on which a runner serves the daemon.
type duties struct {
	commands *os.File
	pids     int64   // the limit on the processes of the task
	checks   *checks // nil if the task has no health check

	variables []runner.SecretVariable
	env       []string // of the program, its health check and commands; set by readEnv
}

// readEnv adds the secret variables to a copy of this process's environment.
func (d *duties) readEnv() error {
	secret, err := runner.ReadVariables(d.variables)
	d.env = runner.Merge(os.Environ(), secret)
	return err
}

// serve answers the daemon in the background, for as long as this process lives. The caller must
// run the Until of the returned Reaper.
func (d duties) serve(mark *health.Mark) *confine.Reaper {
	reaper := confine.NewReaper()
	go (&runner.Server{Env: d.env, Reaper: reaper, Mark: mark, Fork: syscall.ForkExec}).Serve(d.commands)
	if d.checks != nil {
		go (&health.Runner{Start: d.check, Reaper: reaper, Mark: mark}).Serve(d.checks.socket)
	}
	return reaper
}

// checks holds the command and the socket with which a gate runs the task's health check.
type checks struct {
	command []string
	socket  *os.File
}

// receiveDuties reads the packets that bring a socket or a variable, and the next word.
func receiveDuties(conn net.Conn) (d duties, word string, err error) {
	b, rights := make([]byte, ChecksMax), make([]byte, unix.CmsgSpace(4))
	for {
		n, rn, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(b, rights)
		if err := received(n, err); err != nil {
			return d, "", err
		}
		words := strings.Split(string(b[:n]), "\x00")
		if words[0] == WordWait {
			if err := conn.SetDeadline(time.Time{}); err != nil {
				return d, "", err
			}
			continue
		}
		if words[0] == WordVariable && len(words) == 3 {
			d.variables = append(d.variables, runner.SecretVariable{Name: words[1], Path: words[2]})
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
		case words[0] == WordCommands && len(words) > 1:
			d.pids, _ = strconv.ParseInt(words[1], 10, 64)
			d.commands = socket
		case words[0] == WordChecks && len(words) > 1:
			d.checks = &checks{words[1:], socket}
		default:
			return d, "", errAnswer
		}
	}
}

// check starts the health check command in the same way as begin starts the program.
func (d duties) check(output *os.File) (pid int, err error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, err
	}
	defer null.Close()
	pid, err = fork(d.checks.command, d.env, &syscall.SysProcAttr{Setsid: true}, null.Fd(), output.Fd(), output.Fd())
	if search, ok := errors.AsType[*exec.Error](err); ok {
		err = search.Err
	}
	if err != nil {
		return 0, fmt.Errorf("%.200q: %w", d.checks.command[0], err)
	}
	return pid, nil
}

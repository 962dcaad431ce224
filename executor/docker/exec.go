package docker

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/confine"
	"warden/executor/health"
	"warden/executor/internal/runner"
)

// Exec runs a command through the task's runner; see executor.Execer. The engine's exec is not
// used, because its commands would lack Warden's seccomp filter.
func (t *task) Exec(ctx context.Context, c executor.Command) (executor.Exit, error) {
	exit, err := runner.Exec(ctx, t.e.taskDir(t.id), c)
	if errors.Is(err, runner.ErrGone) && t.record.First && t.isAlive() {
		err = warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task is ending, or has killed %s", runnerName),
			"if the task keeps running, replace it: wardenctl service update --force SERVICE")
	}
	return exit, warden.Wrap("task "+t.id, err)
}

// giveCommands sends the socket for commands to the gate. dir is the task's directory, and pids
// is its limit on processes.
func (g *gateConn) giveCommands(dir string, pids int64) error {
	socket, err := runner.Listen(dir)
	if err != nil {
		return err
	}
	defer socket.Close()
	return warden.Recode(warden.CodeInternal, "giving the task its socket for commands", sendSocket(g.UnixConn, commandsPacket(pids), socket))
}

func commandsPacket(pids int64) string { return wordCommands + "\x00" + strconv.FormatInt(pids, 10) }

// sendSocket sends a packet with a socket attached.
func sendSocket(conn *net.UnixConn, packet string, socket *os.File) error {
	_, _, err := conn.WriteMsgUnix([]byte(packet), unix.UnixRights(int(socket.Fd())), nil)
	return err
}

// duties holds the sockets on which a runner serves the daemon.
type duties struct {
	commands *os.File
	pids     int64   // the limit on the processes of the task
	checks   *checks // nil if the task has no health check
}

// serve answers the daemon in the background, for as long as this process lives. The caller must
// run the Until of the returned Reaper.
func (d duties) serve(mark *health.Mark) *confine.Reaper {
	reaper := confine.NewReaper()
	go (&runner.Server{Env: os.Environ(), Reaper: reaper, Mark: mark, Fork: syscall.ForkExec}).Serve(d.commands)
	if d.checks != nil {
		go (&health.Runner{Start: d.checks.start, Reaper: reaper, Mark: mark}).Serve(d.checks.socket)
	}
	return reaper
}

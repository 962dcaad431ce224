package docker

import (
	"strings"

	"warden"
	"warden/executor"
	"warden/executor/health"
	"warden/executor/internal/gate"
	"warden/executor/refresh"
)

// giveChecks sends the health check's command and socket to the gate, if the task has a health
// check. It also records the shell, which a reload command shares with the health check.
func (e *Executor) giveChecks(g *gateConn, spec executor.Spec, img image) error {
	const op = "giving the task its health check"
	if err := refresh.KeepShell(e.taskDir(spec.TaskID), img.shell); err != nil {
		return err
	}
	plan := spec.Health.Over(img.health)
	if err := plan.Check(); err != nil {
		return warden.Wrap(op, err)
	}
	command := plan.Command(img.shell)
	if len(command) == 0 {
		return nil
	}
	packet := strings.Join(append([]string{gate.WordChecks}, command...), "\x00")
	if len(packet) > gate.ChecksMax {
		return warden.Errorf(warden.CodeTooLarge, op, "the command is longer than %d bytes", gate.ChecksMax)
	}
	socket, err := health.Prepare(e.taskDir(spec.TaskID), plan)
	if err != nil {
		return err
	}
	defer socket.Close()
	return warden.Recode(warden.CodeInternal, op, gate.SendSocket(g.UnixConn, packet, socket))
}

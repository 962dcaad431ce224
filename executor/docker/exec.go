package docker

import (
	"context"
	"errors"

	"warden"
	"warden/executor"
	"warden/executor/internal/gate"
	"warden/executor/internal/runner"
	"warden/executor/refresh"
)

// Exec runs a command through the task's runner; see executor.Execer. The engine's exec is not
// used, because its commands would lack Warden's seccomp filter.
func (t *task) Exec(ctx context.Context, c executor.Command) (executor.Exit, error) {
	exit, err := runner.Exec(ctx, t.e.taskDir(t.id), c)
	if errors.Is(err, runner.ErrGone) && t.record.First && t.isAlive() {
		err = warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task is ending, or has killed %s", gate.RunnerName),
			"if the task keeps running, replace it: wardenctl service update --force SERVICE")
	}
	return exit, warden.Wrap("task "+t.id, err)
}

// Reload implements executor.Reloader.
func (t *task) Reload(ctx context.Context, command []string) (executor.ReloadFailure, error) {
	return refresh.Command{Identity: t.identity(), Task: t}.Reload(ctx, command)
}

// LastReload implements executor.Reloader.
func (t *task) LastReload(ctx context.Context) executor.ReloadFailure {
	return refresh.Command{Identity: t.identity(), Task: t}.LastReload(ctx)
}

// Copy copies files through the task's runner; see executor.Copier. The engine's own copy is not
// used, because it has the rights of the node's root.
func (t *task) Copy(ctx context.Context, c executor.Copy) error {
	return runner.Copy(ctx, t.e.taskDir(t.id), c)
}

// giveCommands sends the socket for commands to the gate. dir is the task's directory, and pids
// is its limit on processes.
func (g *gateConn) giveCommands(dir string, pids int64) error {
	socket, err := runner.Listen(dir)
	if err != nil {
		return err
	}
	defer socket.Close()
	return warden.Recode(warden.CodeInternal, "giving the task its socket for commands", gate.SendSocket(g.UnixConn, gate.CommandsPacket(pids), socket))
}

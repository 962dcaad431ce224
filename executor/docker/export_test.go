package docker

import (
	"context"
	"sync"
	"time"

	"github.com/moby/moby/client"

	"warden"
	"warden/executor"
)

// Inject replaces the secrets of a running task with files, using the same code as Start.
func Inject(t executor.Task, files []executor.SecretFile) error {
	r := t.(*task)
	return plan{files}.inject(&gateConn{pid: r.record.PID, uid: r.record.UID, gid: r.record.UID, pidfd: r.pidfd})
}

// HasSwap reports whether this machine has swap space.
var HasSwap = hasSwap

// RegistryError returns the code and text that the executor reports for an engine's message about a
// registry.
func RegistryError(text string) (warden.Code, string) {
	r := registryError(text)
	return r.code, r.text
}

// HoldShedding keeps all ended tasks from shedding their containers until release is called.
func HoldShedding() (release func()) {
	shedTurn <- struct{}{}
	return sync.OnceFunc(func() { <-shedTurn })
}

// RemoveContainer removes a container, as the executor does for a task.
func (e *Executor) RemoveContainer(ctx context.Context, id string) error {
	return e.engine.remove(ctx, id)
}

// Answers reports whether a Docker Engine answers at host within limit.
func Answers(ctx context.Context, host string, limit time.Duration) bool {
	e, err := newEngine(host)
	if err != nil {
		return false
	}
	return e.call(ctx, limit, "looking for the engine", func(ctx context.Context, cli *client.Client) error {
		defer cli.Close()
		_, err := cli.Ping(ctx, client.PingOptions{})
		return err
	}) == nil
}

package docker

import (
	"context"
	"time"

	"github.com/moby/moby/client"

	"warden/taskspec"
)

// PidsMax is the default limit on the processes and threads of a task with strict confinement.
//
// Deprecated: use taskspec.PidsStrict, or taskspec.Program.PidsLimit for the limit of one task.
const PidsMax = taskspec.PidsStrict

// Answers reports whether a Docker Engine answers at host within limit.
//
// Deprecated: use Executor.Look and Executor.Ability.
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

package stacks

import (
	"context"
	"errors"

	"warden"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/internal/namelist"
	"warden/stack"
)

// waitError says why a wait between two changes has failed. Unlike the error of an API call, a
// waitError already has the right hint.
type waitError []error

func (w waitError) Error() string { return errors.Join(w...).Error() }

// awaitMakers lets a deploy wait before and after the first rounds of the jobs that make secrets.
func (u *stackDeploy) awaitMakers(d *cli.Daemon, name string, opt *stack.Options) {
	begin := func(ctx context.Context, format string, args ...any) *await.Wait {
		w := await.ForRounds(ctx, u.c, u.cmd, d)
		if u.wait.Quiet {
			w.Screen = nil
		} else {
			u.c.Note(format, args...)
		}
		return w
	}
	// The job may not need a service that fails, so only the job's round decides whether the deploy
	// goes on.
	opt.AwaitServices = func(ctx context.Context, job *stack.Change, services []*stack.Change) error {
		var names []string
		for _, s := range services {
			names = append(names, s.Name)
		}
		w := begin(ctx, "waiting for %s, which job %s may need", namelist.Some(names, 5), job.Name)
		over, err := follow(w, d, name, stack.NewWatch(services, 0), true, "waiting for stack "+name, "")
		if w.Ctx.Err() != nil && over != nil {
			return waitError{warden.Hint(warden.Errorf(warden.CodeOf(over), "waiting for "+namelist.Some(names, 5),
				"not all tasks are up, so job %s has not begun", job.Name), "see `wardenctl stack ps "+name+"`")}
		}
		return err
	}
	opt.AwaitRound = func(ctx context.Context, job *stack.Change) error {
		if err := begin(ctx, "waiting for the first values of job %s", job.Name).Rounds(d, job.ID, job.Name); err != nil {
			return waitError{warden.Hint(warden.Errorf(warden.CodeOf(err), "", "%s", err.Error()),
				"the services that use its secrets need this round: see `wardenctl service logs "+job.Name+"`")}
		}
		return nil
	}
}

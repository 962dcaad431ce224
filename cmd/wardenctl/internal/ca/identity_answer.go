package ca

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/firstfiles"
)

func identityRestartCommand(c *cli.Run) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "restart [SERVICE...]",
		Short: "Replace the tasks that may still trust a stolen CA",
		Long: `Replace the tasks that may still trust a stolen workload CA. Many programs read the trust bundle only once, so "status"
lists each task that was started before the stolen CA left the bundle. Without names, the command restarts all listed services that
you may deploy.

The tasks are replaced under the service's update settings. Tasks that "status" names for an unread bundle stop all at once, unless
they have a company certificate. A restart is not an update, so the service keeps its rollback. Jobs and containers of "docker run"
are not restarted.

If a rotation with an overlap of up to a minute is still removing the stolen CA, the command first waits for its end. It then waits
until the new tasks run. Ctrl-C ends only the wait.`,
		Example:           "  wardenctl identity restart\n  wardenctl identity restart shop_cache",
		Args:              opt.Takes(0, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, names []string) error {
		if !cmd.Flags().Changed("timeout") && !detach { // A rolling restart has no upper bound.
			ctx, d.Patience = cmd.Context(), c.Timeout
		}
		st, err := identityStatus(ctx, d)
		if err != nil {
			return err
		}
		if w := st.GetCa(); firstfiles.StillInBundle(w) && endsSoon(w) && !detach {
			c.Note("the stolen CA is still in the bundle, so the restarts begin when the rotation has ended")
			if st, err = followIdentityRotation(ctx, c, d, false); err != nil {
				return err
			}
		}
		if len(names) == 0 {
			if names, err = listedServices(c, st); err != nil {
				return err
			}
		}
		asked := st.GetCa().GetExposedBefore()
		taken, refused := sendAnswer(ctx, c, d, names, &api.AnswerExposure{RestartBefore: asked})
		if detach {
			return refused
		}
		if err = awaitOldTasks(ctx, d, taken, asked); err == nil {
			for _, id := range slices.Sorted(maps.Keys(taken)) {
				err = ui.Join(err, await.Always(c, cmd).Service(ctx, d, id, taken[id], "restarted"))
			}
		}
		return ui.Join(refused, err)
	})
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return at once, instead of waiting until the tasks are replaced")
	return cmd
}

func identityVouchCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "vouch SERVICE...",
		Short: "Confirm that a service does not trust a stolen CA",
		Long: `Take services off the list of what a thief can use, without a restart. Warden checks nothing, and records your word in
the audit log. Vouch only if you know that the program has dropped the old workload CA, for example because it refuses a
certificate of that CA.

Your word does not cover a later theft. "wardenctl identity restart SERVICE" takes it back.`,
		Example:           "  wardenctl identity vouch shop_proxy",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, names []string) error {
			st, err := identityStatus(ctx, d)
			if err == nil {
				_, err = sendAnswer(ctx, c, d, names, &api.AnswerExposure{VouchedBefore: st.GetCa().GetExposedBefore()})
			}
			return err
		}),
	}
}

// listedServices returns the exposed services that the caller can restart, and warns of the others.
// Errors: CodeInUse if there is none to restart, and the stolen CA is still in the bundle.
func listedServices(c *cli.Run, st *api.IdentityStatusReply) (names []string, err error) {
	listed := where(st, isExposed)
	for _, s := range listed {
		switch name := ui.Clean(s.GetName()); {
		case !s.GetDeployable():
			c.Warn("service %s stays on the list, because you may not deploy it", name)
		case !s.GetRestartable():
			c.Warn("%s stays on the list, because Warden does not restart jobs and containers: see `wardenctl status`", name)
		default:
			names = append(names, s.GetName())
		}
	}
	switch {
	case len(names) == 0 && firstfiles.StillInBundle(st.GetCa()):
		return nil, firstfiles.TooEarly("restarting tasks")
	case len(listed) == 0:
		c.Note("no task in your zones is listed as trusting a stolen CA")
	}
	return names, nil
}

// sendAnswer records the answer for each service. It returns the names of the services for which
// that has succeeded, by ID.
func sendAnswer(ctx context.Context, c *cli.Run, d *cli.Daemon, names []string, answer *api.AnswerExposure) (map[string]string, error) {
	taken := map[string]string{}
	err := c.Each(names, func(name string) (string, error) {
		reply, err := d.Control.UpdateService(ctx, &api.UpdateServiceRequest{Reference: name, Answer: answer})
		if err == nil {
			taken[reply.GetId()] = ui.Clean(name)
		}
		return ui.Clean(name), c.Outcome(reply, err)
	})
	return taken, err
}

// heldFor is how long the command waits for restarts that are held up. It is long enough for the
// successor of a failed task to start.
const heldFor = 30 * time.Second

// awaitOldTasks waits until the services have no exposed task. asked is WorkloadCA.ExposedBefore at
// the time of the request. The wait ends early when all remaining restarts have been held up for
// heldFor. Errors: CodeTimeout, CodeUnavailable, and CodeConflict after another theft.
func awaitOldTasks(ctx context.Context, d *cli.Daemon, services map[string]string, asked uint64) error {
	const op, goesOn = "waiting for the restarts", "Warden keeps trying to replace the tasks: see `wardenctl status`"
	w := await.Wait{Ctx: ctx}
	moved, now := time.Now(), "no leader answers"
	for {
		began := time.Now()
		switch st, err := d.Control.IdentityStatus(ctx, &api.IdentityStatusRequest{}); {
		case err == nil && st.GetCa().GetExposedBefore() != asked:
			return warden.Hint(warden.Errorf(warden.CodeConflict, op, "another stolen CA has left the bundle"), "run the command again")
		case err == nil:
			left := where(st, func(s *api.ServiceIdentity) bool { return isExposed(s) && services[s.GetId()] != "" })
			if len(left) == 0 {
				return nil
			}
			now = "old tasks are left in " + servicesText(left)
			if slices.ContainsFunc(left, func(s *api.ServiceIdentity) bool { return s.GetObstacle() == "" }) {
				moved = began
			} else if began.Sub(moved) > heldFor {
				return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), goesOn))
			}
		case ctx.Err() == nil && !api.Transient(err):
			return err
		}
		if err := w.Pause(max(await.PollPeriod, 2*time.Since(began)), began, op, now, goesOn); err != nil {
			return err
		}
	}
}

package ca

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/firstfiles"
	"warden/internal/typed"
)

const (
	// overlapFollowed is the longest overlap for which `identity rotate` waits.
	overlapFollowed = time.Minute
	// lateAfter is how long a step waits for the same nodes before the command names them.
	lateAfter = 3 * time.Second

	identityGoesOn = "the rotation continues: see `wardenctl identity status`"
)

func identityRotateCommand(c *cli.Run) *cobra.Command {
	var detach bool
	request := &api.RotateIdentityRequest{}
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the workload CA, or create the first one",
		Long: `Replace the CA that signs the identities of tasks, or create the first one. The leader takes three steps:

  1. The next CA enters the trust bundle.
  2. After the overlap, the next CA signs, and all SVIDs are renewed.
  3. The old CA leaves the bundle.

Tasks trust each other throughout if their programs load the new files. Steps 2 and 3 wait for the restarts of services with
"--identity-files on-change=restart". Any other program that reads its files only once refuses the new CA.

Use --compromised if an attacker may have the key of the CA or of a certificate. There is no overlap then, and each step waits
only a minute for late nodes, and not for restarts. Running programs may still trust the old CA afterwards, so follow with
"wardenctl identity restart".

With an overlap of up to a minute, the command waits until the old CA has left the bundle. Ctrl-C ends only the wait.

# The overlap
The overlap gives programs outside the cluster time to fetch the new bundle, and outside hosts time to get a new certificate. It
also gives you time to correct the services that have not read the new bundle, which "identity status" names. During step 1, running
the command again only changes the overlap.`,
		Example: "  wardenctl identity rotate\n  wardenctl identity rotate --overlap 1h\n" +
			"  wardenctl identity rotate --compromised && wardenctl identity restart",
		Args: opt.Takes(0, 0),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		before, err := identityStatus(ctx, d)
		if err != nil {
			return err
		}
		isShort := request.OverlapNs != nil && time.Duration(*request.OverlapNs) < warden.IdentityOverlap
		if unset := where(before, isUnset); isShort && len(unset) > 0 {
			c.Warn("these services do not say how their programs load new files, and may refuse the new CA: %s; "+
				"set `--identity-files on-change` with `wardenctl service update`", servicesText(unset))
		}
		if err := c.Outcome(d.Control.RotateIdentity(ctx, request)); err != nil {
			return err
		}
		if before.GetCa() == nil {
			return c.Printf("Created the workload CA of %s. `wardenctl identity bundle` prints its certificate.\n",
				ui.Clean(before.GetTrustDomain()))
		}
		if !cmd.Flags().Changed("timeout") && !detach { // Each step has a deadline.
			ctx, d.Patience = cmd.Context(), c.Timeout
		}
		st, err := followIdentityRotation(ctx, c, d, detach)
		switch w := st.GetCa(); {
		case err != nil:
			return err
		case w.GetRotation() == nil:
			sayWhatIsLeft(c, st, request.Compromised || firstfiles.StillInBundle(before.GetCa()))
		case firstfiles.StillInBundle(w):
			c.Println("A thief can use the old CA until it has left the bundle and you have run `wardenctl identity restart`.")
		}
		return nil
	})
	opt.Var(cmd.Flags(), &request.OverlapNs, "overlap", "duration",
		"how long the next CA is in the bundle before it signs, from 0 to 90d (default 24h)", parseOverlap)
	cmd.Flags().BoolVar(&request.Compromised, "compromised", false, "remove the old CA as fast as possible, even if connections fail")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return at once, instead of waiting until the old CA has left")
	return cmd
}

// parseOverlap is like opt.ParseDuration, but also accepts zero.
func parseOverlap(s string) (*int64, error) {
	d, err := typed.Period(s)
	return new(int64(d)), err
}

// endsSoon reports whether a command should wait for the end of the rotation of w.
func endsSoon(w *api.WorkloadCA) bool {
	return time.Duration(w.GetRotation().GetOverlapNs()) <= overlapFollowed
}

// waitsFor names the nodes and the restarts that hold the present step up, and the services that
// have not read the new bundle. Pure.
func waitsFor(st *api.IdentityStatusReply) string {
	parts := []string{around("the step waits for the restarts of ", where(st, isAwaited), ""),
		around("these services have not read the new bundle: ", where(st, hasNotRead), "")}
	if late := st.GetLateNodes(); len(late) > 0 {
		parts = slices.Insert(parts, 0, "these nodes are late: "+lateText(late))
	}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

// followIdentityRotation prints each step of the rotation until the old CA has left. With detach or
// a long overlap, only the present step is printed. It returns the last status. Errors:
// CodeTimeout, CodeUnavailable.
func followIdentityRotation(ctx context.Context, c *cli.Run, d *cli.Daemon, detach bool) (*api.IdentityStatusReply, error) {
	w := await.Wait{Ctx: ctx}
	var step, obstacle, named string
	var since time.Time // when the obstacle last changed
	for {
		began, present := time.Now(), ""
		switch st, err := d.Control.IdentityStatus(ctx, &api.IdentityStatusRequest{}); {
		case err == nil:
			if step == "" {
				noteOutsiders(c, st.GetCa(), began)
			}
			if next := rotationStep(st.GetCa()); next != step {
				step = next
				c.Println("S" + step[1:] + ".")
			}
			if st.GetCa().GetRotation() == nil {
				return st, nil
			}
			if detach || !endsSoon(st.GetCa()) {
				if present = waitsFor(&api.IdentityStatusReply{Services: st.GetServices()}); present != "" {
					c.Note("%s", present)
				}
				return st, c.Println("The leader takes the other steps, and the old CA leaves once all SVIDs are renewed: " +
					"see `wardenctl identity status`.")
			}
			present = waitsFor(st)
		case ctx.Err() != nil:
			present = obstacle
		case api.Transient(err):
			present = "no leader answers"
		default:
			return nil, err
		}
		if present != obstacle {
			obstacle, since = present, began
		} else if obstacle != "" && obstacle != named && began.Sub(since) >= lateAfter {
			named = obstacle
			c.Note("%s; Ctrl-C ends only the wait", obstacle)
		}
		if err := w.Pause(max(await.PollPeriod, 2*time.Since(began)), began, "waiting for the rotation", strings.Trim(step+"; "+obstacle, "; "),
			identityGoesOn); err != nil {
			return nil, err
		}
	}
}

// noteOutsiders says what a rotation asks of the programs and hosts outside the cluster.
func noteOutsiders(c *cli.Run, w *api.WorkloadCA, now time.Time) {
	c.Note("programs outside the cluster need `wardenctl identity bundle` before step 2 to trust the new CA, and after step 3 to distrust the old CA")
	if len(w.TokenKeys()) > 0 {
		c.Note("the key for tokens changes too: whenever you update copies of the bundle, also run `wardenctl identity publish` again")
	}
	var hosts []string
	for e, state := range clusterhealth.Externals(w, now) {
		if state == clusterhealth.ExternalOldCA || state == clusterhealth.ExternalUntrusted {
			hosts = append(hosts, e.GetName())
		}
	}
	if len(hosts) > 0 {
		c.Warn("these outside hosts need a new certificate from `wardenctl identity issue`: %s", strings.Join(hosts, ", "))
	}
}

package ca

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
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
		Long: `Replace the CA that signs the identities of tasks, or create the first one. The leader takes three steps, so that
tasks trust each other throughout:

  1. The next CA enters the trust bundle.
  2. After the overlap, the next CA signs, and all SVIDs are renewed.
  3. The old CA leaves the bundle.

The overlap gives programs outside the cluster time to fetch the new bundle, and outside hosts time to get a new certificate.
During step 1, running the command again only changes the overlap.

Use --compromised if an attacker may have the key of the CA or of a certificate. There is no overlap then, and each step waits
only a minute for late nodes.

With an overlap of up to a minute, the command waits until the old CA has left the bundle. Ctrl-C ends only the wait.`,
		Example: "  wardenctl identity rotate\n  wardenctl identity rotate --overlap 0\n  wardenctl identity rotate --compromised",
		Args:    opt.Takes(0, 0),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		before, err := identityStatus(ctx, d)
		if err != nil {
			return err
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
		return followIdentityRotation(ctx, c, d, detach)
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

// followIdentityRotation prints each step of the rotation until the old CA has left. With detach or
// a long overlap, only the present step is printed. Errors: CodeTimeout, CodeUnavailable.
func followIdentityRotation(ctx context.Context, c *cli.Run, d *cli.Daemon, detach bool) error {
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
			if r := st.GetCa().GetRotation(); r == nil {
				return nil
			} else if detach || time.Duration(r.GetOverlapNs()) > overlapFollowed {
				return c.Println("The leader takes the other steps, and the old CA leaves once all SVIDs are renewed: " +
					"see `wardenctl identity status`.")
			}
			if late := st.GetLateNodes(); len(late) > 0 {
				present = "these nodes are late: " + lateText(late)
			}
		case ctx.Err() != nil:
			present = obstacle
		case api.Transient(err):
			present = "no leader answers"
		default:
			return err
		}
		if present != obstacle {
			obstacle, since = present, began
		} else if obstacle != "" && obstacle != named && began.Sub(since) >= lateAfter {
			named = obstacle
			c.Note("%s; Ctrl-C ends only the wait", obstacle)
		}
		if err := w.Pause(max(await.PollPeriod, 2*time.Since(began)), began, "waiting for the rotation", strings.Trim(step+"; "+obstacle, "; "),
			identityGoesOn); err != nil {
			return err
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

package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func resetTimeCommand(c *cli.Run) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "reset-time",
		Short: "Take the cluster's time back after its clocks were ahead",
		Long: `Take the cluster's time back after its clocks were ahead.

The time of a cluster never goes back by itself. If the clock of the only manager, or of most managers, was
ahead and has been corrected, every change fails with [clock]. Check that the clocks of the managers are
right, then run this command on one of them.

The command sets the cluster's time to the leader's clock, and revokes all join tokens, invitations and
approvals. It rotates the issuing CA, so every node gets a new certificate. Removed nodes stay removed. If
the cluster's time is not ahead, nothing changes.`,
		Example: "  wardenctl swarm reset-time",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			reply, err := d.Control.ResetTime(ctx, &api.ResetTimeRequest{Force: force})
			switch {
			case err != nil:
				return err
			case reply.GetFromNs() != 0:
				c.Printf("The cluster's time went back from %s to %s.\n", ui.Moment(reply.GetFromNs()), ui.Moment(reply.GetToNs()))
			default:
				c.Printf("The cluster's time is not ahead of the leader's clock, which says %s. There is nothing to reset.\n",
					ui.Moment(reply.GetToNs()))
			}
			ui.WriteLines(c.Stdout, "\nDone:", reply.GetDone())
			ui.WriteLines(c.Stdout, "\nTo do:", reply.GetTodo())
			return nil
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false,
		"reset the time even if the root CA was made while the clock was ahead; that root must then be replaced")
	return cmd
}

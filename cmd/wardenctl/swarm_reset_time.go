package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
)

func resetTimeCommand(c *cli) *cobra.Command {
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
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			reply, err := d.control.ResetTime(ctx, &api.ResetTimeRequest{Force: force})
			switch {
			case status.Code(err) == codes.Unimplemented && d.isManager(ctx):
				return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "this manager runs an earlier version, which cannot reset the time"),
					"upgrade all managers, then repeat the command")
			case err != nil:
				return err
			case reply.GetFromNs() != 0:
				fmt.Fprintf(c.stdout, "The cluster's time went back from %s to %s.\n", moment(reply.GetFromNs()), moment(reply.GetToNs()))
			default:
				fmt.Fprintf(c.stdout, "The cluster's time is not ahead of the leader's clock, which says %s. There is nothing to reset.\n", moment(reply.GetToNs()))
			}
			writeLines(c.stdout, "\nDone:", reply.GetDone())
			writeLines(c.stdout, "\nTo do:", reply.GetTodo())
			return nil
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "reset the time even if the root CA was made while the clock was ahead; that root must then be replaced")
	return cmd
}

// isManager reports whether the daemon runs as a manager.
func (d *daemon) isManager(ctx context.Context) bool {
	info, err := d.local.Info(ctx, &api.InfoRequest{})
	return err == nil && info.GetState() == "running" && info.GetRole() == api.Role_ROLE_MANAGER
}

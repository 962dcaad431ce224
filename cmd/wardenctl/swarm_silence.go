package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
)

// heartbeatFlag declares --dispatcher-heartbeat. The help ends with the remark.
func heartbeatFlag(flags *pflag.FlagSet, period *time.Duration, remark string) {
	flagOf(flags, period, "dispatcher-heartbeat", "duration", "period of the heartbeat; a node is down after four periods ("+remark+")", parseDuration)
}

func releaseBrakeCommand(c *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "release-brake",
		Short: "Replace the tasks of nodes that fell silent together",
		Long: `If most workers of a zone fall silent together, the managers suspect the network. They hold the replacement of these workers' tasks
back, and "wardenctl status" says that the brake is on.

Run this command if you know that the hosts are down. It starts replacements for the tasks of all nodes that are silent now, in all zones. Each old
task is given up once its replacement is ready. To replace the tasks of only one node, drain that node instead.`,
		Example: "  wardenctl swarm release-brake",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			if err := d.needs(ctx, warden.SilenceVersion, "swarm release-brake"); err != nil {
				return err
			}
			reply, err := d.control.UpdateCluster(ctx, &api.UpdateClusterRequest{ReleaseBrake: true})
			if err != nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, "The brake is off.")
			return nil
		}),
	}
}

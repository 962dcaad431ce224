package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

func serviceRebalanceCommand(c *cli) *cobra.Command {
	var wait awaiting
	cmd := &cobra.Command{
		Use:   "rebalance SERVICE",
		Short: "Move tasks of a service to nodes that should have them",
		Long: `Move tasks of a service to nodes that should have them: a node that is new or has come back gets what it would have if all tasks were placed today. Each task
moves once at most, and one that is well placed stays.

The --update flags of "service create" and "service update" say how many tasks move at a time, and whether the new task starts first.`,
		Example:           "  wardenctl service rebalance web",
		Args:              takes(1, 1),
		ValidArgsFunction: name(c, api.Kind_KIND_SERVICE, noFiles),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if err := d.needs(ctx, warden.ContainersVersion, "rebalancing"); err != nil {
				return err
			}
			reply, err := d.control.RebalanceService(ctx, &api.ReferenceRequest{Reference: args[0]})
			if err != nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, clean(args[0]))
			return wait.service(ctx, d, reply.GetId(), args[0], "rebalanced")
		}),
	}
	wait.add(c, cmd)
	return cmd
}

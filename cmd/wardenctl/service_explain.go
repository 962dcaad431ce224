package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"warden/api"
)

// explainShown is the default number of nodes to print. The most relevant nodes come first.
const explainShown = 20

func serviceExplainCommand(c *cli) *cobra.Command {
	var flags listFlags
	var limit int
	cmd := &cobra.Command{
		Use:   "explain SERVICE",
		Short: "Say which nodes would take a task, and why others would not",
		Long: `Say of each node whether it would take the service's next task: the first that waits, or else one more. The nodes that fit come first, in the order in which
they would get tasks. Then come those that do not fit, with the first reason: the later a reason is checked, the higher the node stands.

"service create --dry-run" does the same for a service that does not exist yet.`,
		Example:           "  wardenctl service explain web\n  wardenctl service explain --filter fits=false --filter zone=pci --format '{{.Hostname}}: {{.Reason}}' web",
		Args:              takes(1, 1),
		ValidArgsFunction: names(c, api.Kind_KIND_SERVICE),
		RunE: c.reading(func(ctx context.Context, d *daemon, args []string) error {
			return explainPlacement(c, ctx, d, &flags, limit, &api.ExplainPlacementRequest{Reference: args[0]})
		}),
	}
	flags.add(cmd, explainKeys...)
	cmd.Flags().Lookup("local").Hidden = true // only the leader knows which nodes are up
	cmd.Flags().IntVar(&limit, "limit", explainShown, "show the first `N` nodes (0: all)")
	return cmd
}

var explainKeys = []string{"node", "zone", "fits", "reason"}

// explainPlacement prints which nodes would take a task.
func explainPlacement(c *cli, ctx context.Context, d *daemon, flags *listFlags, limit int, r *api.ExplainPlacementRequest) error {
	wanted, err := parseFilters(flags.filters, explainKeys...)
	if err == nil {
		err = wanted.oneOf("fits", "true", "false")
	}
	if err != nil {
		return err
	}
	reply, err := d.control.ExplainPlacement(ctx, r)
	if err != nil {
		return err
	}
	var rows []row
	fitting, more := 0, int(reply.GetLeftOut())
	for _, n := range reply.GetNodes() {
		if n.GetFits() {
			fitting++
		}
		if !wanted.fits("node", prefix(n.GetHostname())) && !wanted.fits("node", prefix(n.GetNodeId())) || !wanted.fits("zone", word(n.GetZone())) ||
			!wanted.fits("fits", word(strconv.FormatBool(n.GetFits()))) || !wanted.fits("reason", word(n.GetReasonClass())) {
			continue
		}
		if limit > 0 && len(rows) == limit {
			more++
			continue
		}
		fits := "no"
		if n.GetFits() {
			fits = "yes"
		}
		rows = append(rows, row{"ID": flags.id(n.GetNodeId()), "Hostname": n.GetHostname(), "Zone": n.GetZone(), "Tasks": strconv.Itoa(int(n.GetTasks())), "Fits": fits,
			"Reason": n.GetReason(), "ReasonClass": n.GetReasonClass()})
	}
	if err := flags.print(c, listing{fields: []string{"ID", "Hostname", "Zone", "Tasks", "Fits", "Reason", "ReasonClass"}, shown: []string{"ID", "Hostname", "Zone", "Tasks", "Fits", "Reason"}, rows: rowsOf(rows)}); err != nil {
		return err
	}
	fmt.Fprintf(c.stderr, "wardenctl: note: %d of %d nodes would take a task", fitting, len(reply.GetNodes())+int(reply.GetLeftOut()))
	if more > 0 {
		fmt.Fprintf(c.stderr, "; %d more are not shown", more)
	}
	fmt.Fprintln(c.stderr)
	return nil
}

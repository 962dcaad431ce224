package services

import (
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/convergence"
	"warden/internal/namelist"
)

// explainShown is the default number of nodes to print. The most relevant nodes come first.
const explainShown = 20

func explainCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"node", "zone", "fits", "reason"}}
	var limit int
	cmd := &cobra.Command{
		Use:   "explain SERVICE",
		Short: "Say which nodes would take a task, and why others would not",
		Long: `Say of each node whether it would take the service's next task: the first that waits, or else one more. The nodes
that fit come first, in the order in which they would get tasks. Then come those that do not fit, with the first reason: the later
a reason is checked, the higher the node stands. If tasks get a node and then fail, the command says so, and why.

"service create --dry-run" does the same for a service that does not exist yet.`,
		Example: `  wardenctl service explain web
  wardenctl service explain --filter fits=false --zone pci --format '{{.Hostname}}: {{.Reason}}' web`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return explainPlacement(c, ctx, d, &flags, limit, &api.ExplainPlacementRequest{Reference: args[0]})
		}),
	}
	flags.Add(cmd)
	cmd.Flags().Lookup("local").Hidden = true // only the leader knows which nodes are up
	cmd.Flags().IntVar(&limit, "limit", explainShown, "show the first `N` nodes (0: all)")
	return cmd
}

// explainPlacement prints which nodes would take a task. For a service that exists, it also warns
// of tasks that fail and of a paused update.
func explainPlacement(c *cli.Run, ctx context.Context, d *cli.Daemon, flags *cli.ListFlags, limit int, r *api.ExplainPlacementRequest) error {
	wanted, err := flags.Wanted(ctx, c, d)
	if err == nil {
		err = wanted.OneOf("fits", "true", "false")
	}
	if err != nil {
		return err
	}
	reply, err := d.Control.ExplainPlacement(ctx, r)
	if err != nil {
		return err
	}
	var rows []ui.Row
	fitting, more := 0, int(reply.GetLeftOut())
	for _, n := range reply.GetNodes() {
		if n.GetFits() {
			fitting++
		}
		if !wanted.Fits("node", opt.Prefix(n.GetHostname())) && !wanted.Fits("node", opt.Prefix(n.GetNodeId())) ||
			!wanted.Fits("zone", opt.Word(n.GetZone())) ||
			!wanted.Fits("fits", opt.Word(strconv.FormatBool(n.GetFits()))) || !wanted.Fits("reason", opt.Word(n.GetReasonClass())) {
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
		rows = append(rows, ui.Row{"ID": flags.ID(n.GetNodeId()), "Hostname": n.GetHostname(), "Zone": n.GetZone(),
			"Tasks": strconv.Itoa(int(n.GetTasks())), "Fits": fits,
			"Reason": n.GetReason(), "ReasonClass": n.GetReasonClass()})
	}
	if err := flags.Print(c, ui.Listing{Fields: []string{"ID", "Hostname", "Zone", "Tasks", "Fits", "Reason", "ReasonClass"},
		Shown: []string{"ID", "Hostname", "Zone", "Tasks", "Fits", "Reason"}, Rows: ui.RowsOf(rows)}); err != nil {
		return err
	}
	var s *api.Service
	failures := ""
	if r.GetReference() != "" {
		if s, err = d.Service(ctx, r.GetReference(), false); err != nil {
			return err
		}
		tasks, err := d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{s.GetId()}})
		if err != nil {
			return err
		}
		failures = convergence.Failures(tasks, time.Now())
	}
	if more > 0 {
		c.Note("%s not shown", namelist.Plural(more, "more node is", "more nodes are"))
	}
	// If tasks fail although nodes take them, the number of such nodes would only mislead.
	if failures == "" || fitting == 0 {
		c.Note("%d of %s would take a task", fitting, namelist.Plural(len(reply.GetNodes())+int(reply.GetLeftOut()), "node", "nodes"))
	}
	if failures != "" {
		c.Warn("%s", failures)
		if !s.GetUpdateStatus().GetState().Paused() { // SayPaused names these commands too.
			c.Note("find the cause with `wardenctl service logs %s` and `wardenctl service ps %[1]s`", s.GetSpec().GetName())
		}
	}
	SayPaused(ctx, c, d, s)
	return nil
}

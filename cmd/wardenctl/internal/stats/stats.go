// Package stats has the commands `service stats` and `node stats`, which show what tasks use. They
// ask a manager for a sample every few seconds, and compute rates from the last two.
package stats

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

const columnsHelp = `

CPU is 100% for one busy processor. MEMORY leaves out the page cache that the kernel takes back first. PIDS counts processes and
threads. Disk and network are bytes a second. A dash stands for a figure that is not measured, such as the traffic of a task on the
host's network.

The table is renewed every two seconds, until Ctrl-C. With --no-stream it is printed once, and the command fails if a node gave no
figures.`

// ServiceCommand returns `service stats`.
func ServiceCommand(c *cli.Run) *cobra.Command {
	return command(c, byService, &cobra.Command{
		Use:               "stats [SERVICE|TASK...]",
		Short:             "Show what services and their tasks use",
		Long:              "Show what each service's running tasks use together. With arguments, show each of their tasks." + columnsHelp,
		Example:           "  wardenctl service stats\n  wardenctl service stats --no-stream web",
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
	}, func(_ context.Context, _ *cli.Daemon, args []string) (*api.UsageRequest, error) {
		return &api.UsageRequest{References: args}, nil
	})
}

// NodeCommand returns `node stats`.
func NodeCommand(c *cli.Run) *cobra.Command {
	return command(c, byNode, &cobra.Command{
		Use:               "stats [NODE...]",
		Short:             "Show what the tasks of nodes use",
		Long:              "Show what each node's running tasks use together. With arguments, show each task of these nodes." + columnsHelp,
		Example:           "  wardenctl node stats\n  wardenctl node stats --no-stream worker-1",
		ValidArgsFunction: c.Names(api.Kind_KIND_NODE),
	}, func(ctx context.Context, d *cli.Daemon, args []string) (*api.UsageRequest, error) {
		r := &api.UsageRequest{}
		for _, ref := range args {
			ref, err := d.Self(ctx, ref)
			if err != nil {
				return nil, err
			}
			r.Nodes = append(r.Nodes, ref)
		}
		return r, nil
	})
}

// command adds the flags and RunE to cmd. The table has a row for each task if the user gives
// arguments, and is grouped by summary otherwise.
func command(c *cli.Run, summary grouping, cmd *cobra.Command,
	request func(context.Context, *cli.Daemon, []string) (*api.UsageRequest, error)) *cobra.Command {
	w := watch{c: c}
	cmd.Args = opt.Takes(0, -1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		wrap := c.Streaming
		if w.once {
			wrap = c.With
		}
		return wrap(func(ctx context.Context, d *cli.Daemon, args []string) (err error) {
			if w.rows = summary; len(args) > 0 {
				w.rows = byTask
			}
			d.Reads = true
			if w.request, err = request(ctx, d, args); err != nil {
				return err
			}
			return w.run(ctx, d)
		})(cmd, args)
	}
	w.zones.Add(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&w.once, "no-stream", false, "print the table once")
	flags.BoolVar(&w.noTrunc, "no-trunc", false, "do not shorten IDs")
	flags.StringVar(&w.format, "format", "", `format the output with a Go `+"`TEMPLATE`"+`, such as "{{.Name}} {{.CPU}}", or as "json"`)
	return cmd
}

// watch is one run of a command.
type watch struct {
	c             *cli.Run
	once, noTrunc bool
	format        string
	zones         cli.Zones
	rows          grouping
	request       *api.UsageRequest

	screen ui.Display // has no Out unless the table is replaced in place
	warned []string
}

// sample holds the replies to one call, by the node's ID.
type sample map[string]*api.NodeUsage

func (w *watch) run(ctx context.Context, d *cli.Daemon) error {
	if err := w.table(nil, nil).Write(io.Discard, w.format); err != nil {
		return err
	}
	if !w.once && (w.format == "" || strings.HasPrefix(w.format, "table")) {
		w.screen.Out = ui.TerminalOf(w.c.Stdout.W)
	}
	last, err := w.ask(ctx, d)
	if err == nil && w.screen.Out != nil { // The first sample has no rates yet.
		err = w.show(w.table(last, nil), troubles(last))
	}
	for err == nil {
		if !warden.Sleep(ctx, api.UsagePeriod) {
			return ctx.Err()
		}
		var now sample
		switch now, err = w.ask(ctx, d); {
		case err == nil && w.once:
			return cmp.Or(w.table(now, last).Write(w.c.Stdout, w.format), failure(troubles(now)))
		case err == nil:
			err, last = w.show(w.table(now, last), troubles(now)), now
		case cli.Lost(err) && !w.once && ctx.Err() == nil:
			err = w.show(w.table(nil, nil), []string{"no manager answers; trying again"})
		}
	}
	return err
}

// ask returns a sample. --timeout applies to each call.
func (w *watch) ask(ctx context.Context, d *cli.Daemon) (sample, error) {
	if w.c.Timeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, w.c.Timeout)
		defer cancel()
	}
	wanted, err := w.wantedNodes(ctx, d)
	if err != nil {
		return nil, err
	}
	all := sample{}
	stream, err := d.Control.Usage(ctx, w.request)
	for err == nil {
		var n *api.NodeUsage
		if n, err = stream.Recv(); err == nil && (wanted == nil || wanted[n.GetNodeId()]) {
			all[n.GetNodeId()] = n
		}
	}
	if errors.Is(err, io.EOF) {
		return all, nil
	}
	return nil, err
}

// wantedNodes returns the IDs of the nodes that --zone selects, or nil without that flag.
func (w *watch) wantedNodes(ctx context.Context, d *cli.Daemon) (map[string]bool, error) {
	if err := w.zones.Check(ctx, d, false); err != nil || len(w.zones) == 0 {
		return nil, err
	}
	ids, err := w.zones.Nodes(ctx, d)
	wanted := map[string]bool{}
	for _, id := range ids {
		wanted[id] = true
	}
	return wanted, err
}

// show prints one table of a stream. At a terminal, the table replaces the previous one, and the
// warnings stand below it. Elsewhere, show prints only the warnings that the previous table did not
// have.
func (w *watch) show(table ui.Listing, warnings []string) error {
	if w.screen.Out == nil {
		for _, text := range warnings {
			if !slices.Contains(w.warned, text) {
				w.c.Warn("%s", text)
			}
		}
		w.warned = warnings
		return table.Write(w.c.Stdout, w.format)
	}
	var text bytes.Buffer
	if err := table.Write(&text, w.format); err != nil {
		return err
	}
	var below []string
	for _, text := range warnings {
		below = append(below, "warning: "+ui.Clean(text))
	}
	room := w.screen.Height()
	below = cut(below, room/3)
	w.screen.Show(append(cut(strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n"), room-len(below)), below...))
	return nil
}

// cut returns at most room lines. If it drops lines, its last line says how many. Pure.
func cut(lines []string, room int) []string {
	if len(lines) <= room {
		return lines
	}
	return append(lines[:room-1:room-1], fmt.Sprintf("and %d more; --no-stream prints all", len(lines)-room+1))
}

// troubles names the nodes that gave no figures, and says why. Pure.
func troubles(s sample) (all []string) {
	for _, n := range s {
		if n.GetError() != "" {
			all = append(all, fmt.Sprintf("no figures from node %s: %s", cmp.Or(n.GetHostname(), n.GetNodeId()), n.GetError()))
		}
	}
	slices.Sort(all)
	return all
}

// failure returns the troubles as an error, or nil.
func failure(troubles []string) error {
	var all []error
	for _, text := range troubles {
		all = append(all, warden.Errorf(warden.CodeUnavailable, "", "%s", text))
	}
	return ui.Join(all...)
}

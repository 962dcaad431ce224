package volumes

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func AcceptEmptyCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "accept-empty SERVICE...",
		Short: "Accept that the tasks of services have empty volumes in place of their data",
		Long: `Accept that the tasks of services have empty volumes in place of their data. A task can wait because its volume is
lost, is on a node that it may not use, or is only claimed by a node. This command starts the task with an empty volume, and ends the
reports about that data in "wardenctl status". It deletes no data.`,
		Example:           "  wardenctl service accept-empty db",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_SERVICE),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return c.Each(args, func(ref string) (string, error) {
				return ref, c.Outcome(d.Control.AcceptEmptyVolumes(ctx, &api.ReferenceRequest{Reference: ref}))
			})
		}),
	}
}

func confirmCommand(c *cli.Run) *cobra.Command {
	var node, owner string
	cmd := &cobra.Command{
		Use:   "confirm --node NODE [--for SERVICE[.SLOT]] VOLUME...",
		Short: "Record volumes that a node claims to have",
		Long: `Record volumes that a node claims to have. "wardenctl volume ls" shows such volumes as claimed. A task that needs a
volume of this name, and has none of its own, then goes to that node, and the node gets the task's secrets. Any node can make a
claim, so confirm only what you expect.

A claim does not say whose data the volume holds. If several slots lack a volume of this name, name the right one with --for.`,
		Example: "  wardenctl volume confirm --node w1 data\n  wardenctl volume confirm --node w2 --for db.2 data",
		Args:    opt.Takes(1, -1),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if node == "" {
			return opt.Usage(cmd, "--node is missing")
		}
		return c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return c.Each(args, func(name string) (string, error) {
				return name, c.Outcome(d.Control.CreateVolume(ctx,
					&api.CreateVolumeRequest{Name: name, Node: node, Claimed: true, Owner: owner}))
			})
		})(cmd, args)
	}
	cmd.Flags().StringVar(&node, "node", "", "`NODE` whose claim to confirm")
	cmd.Flags().StringVar(&owner, "for", "", "`SERVICE[.SLOT]` whose data the volumes hold")
	return cmd
}

// AskAboutLosses names the services that lose volumes with the node, and asks whether to go on. It
// does nothing without a terminal, or if the managers will refuse the removal anyway.
func AskAboutLosses(ctx context.Context, c *cli.Run, d *cli.Daemon, ref string, force bool) error {
	if c.Signing.Yes || ui.TerminalOf(c.Stdin) == nil {
		return nil
	}
	n, state, err := d.Node(ctx, ref, false)
	if err != nil && !api.Transient(err) || err == nil && !force && state.GetLiveness() != api.Liveness_LIVENESS_DOWN {
		return nil // The removal explains what is wrong.
	} else if err != nil {
		return err
	}
	losses, err := Losses(ctx, d, n)
	if err != nil || len(losses) == 0 {
		return err
	}
	ui.WriteLines(c.Stderr, LossesHead(n), losses)
	defer c.Signing.Deadline.Pause()()
	return c.Confirm(ctx, "Remove the node, and abandon these volumes?")
}

func LossesHead(n *api.Node) string {
	return fmt.Sprintf("These services lose their data on node %s:", ui.Clean(n.GetHostname()))
}

// Losses returns a line for each service that loses volumes if the node is removed.
func Losses(ctx context.Context, d *cli.Daemon, n *api.Node) (lines []string, err error) {
	r := &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Dependents: true,
		Filters: []*api.Filter{{Key: "node", Values: []string{n.GetId()}}}}
	volumes := map[string][]string{} // by service
	for line, err := range d.EachLine(ctx, r) {
		if err != nil {
			return nil, err
		}
		for _, service := range line.GetDependents() {
			volumes[service] = append(volumes[service], line.GetObject().GetVolume().GetName())
		}
	}
	for _, service := range slices.Sorted(maps.Keys(volumes)) {
		lines = append(lines, service+": volume "+strings.Join(volumes[service], ", "))
	}
	return lines, nil
}

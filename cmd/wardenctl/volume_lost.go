package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
)

func serviceAcceptEmptyCommand(c *cli) *cobra.Command {
	return &cobra.Command{
		Use:   "accept-empty SERVICE...",
		Short: "Accept that the tasks of services have empty volumes in place of their data",
		Long: `Accept that the tasks of services have empty volumes in place of their data. "wardenctl status" reports a lost volume until you run this
command. Tasks that wait for a lost volume, or for volumes that nodes may have, then start with empty ones. The command deletes no data.`,
		Example:           "  wardenctl service accept-empty db",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_SERVICE),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if err := d.needs(ctx, warden.LostVolumesVersion, "service accept-empty"); err != nil {
				return err
			}
			return c.each(args, func(ref string) (string, error) {
				reply, err := d.control.AcceptEmptyVolumes(ctx, &api.ReferenceRequest{Reference: ref})
				if err != nil {
					return "", err
				}
				c.changed(reply)
				return ref, nil
			})
		}),
	}
}

func volumeConfirmCommand(c *cli) *cobra.Command {
	var node, owner string
	cmd := &cobra.Command{
		Use:   "confirm --node NODE [--for SERVICE[.SLOT]] VOLUME...",
		Short: "Record volumes that a node claims to have",
		Long: `Record volumes that a node claims to have. "wardenctl volume ls" shows such volumes as claimed. A task that needs a volume of this name, and
has none of its own, then goes to that node, and the node gets the task's secrets. Any node can make a claim, so confirm only what you expect.

A claim does not say whose data the volume holds. If several slots lack a volume of this name, name the right one with --for.`,
		Example: "  wardenctl volume confirm --node w1 data\n  wardenctl volume confirm --node w2 --for db.2 data",
		Args:    takes(1, -1),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if node == "" {
			return usage(cmd, "--node is missing")
		}
		return c.with(func(ctx context.Context, d *daemon, args []string) error {
			if err := d.needs(ctx, warden.LostVolumesVersion, "volume confirm"); err != nil {
				return err
			}
			return c.each(args, func(name string) (string, error) {
				reply, err := d.control.CreateVolume(ctx, &api.CreateVolumeRequest{Name: name, Node: node, Claimed: true, Owner: owner})
				if err != nil {
					return "", err
				}
				c.changed(reply)
				return name, nil
			})
		})(cmd, args)
	}
	cmd.Flags().StringVar(&node, "node", "", "`NODE` whose claim to confirm")
	cmd.Flags().StringVar(&owner, "for", "", "`SERVICE[.SLOT]` whose data the volumes hold")
	return cmd
}

const lostVolumeHelp = `

--lost-volume says what a task does if its volume is gone, for example because the volume's node was removed. With empty, the task starts with an
empty volume. With wait, the task waits until the data is back, or until you run "wardenctl service accept-empty". "wardenctl status" reports both.`

func lostVolumeFlag(flags *pflag.FlagSet, wait **bool, more string) {
	help := "whether a task whose volume is lost starts with an empty one, or waits" + more
	flagOf(flags, wait, "lost-volume", "empty|wait", help, func(s string) (*bool, error) {
		if s != "empty" && s != "wait" {
			return nil, errors.New("want empty or wait")
		}
		return new(s == "wait"), nil
	})
}

// askAboutVolumes names the services that lose volumes with the node, and asks whether to go on. It
// does nothing without a terminal, or if the managers will refuse the removal anyway.
func (c *cli) askAboutVolumes(ctx context.Context, d *daemon, ref string, force bool) error {
	if c.signing.yes || terminalOf(c.stdin) == nil {
		return nil
	}
	n, state, err := d.node(ctx, ref, false)
	if err != nil && !api.Transient(err) || err == nil && !force && state.GetLiveness() != api.Liveness_LIVENESS_DOWN {
		return nil // The removal explains what is wrong.
	} else if err != nil {
		return err
	}
	losses, err := d.volumeLosses(ctx, n)
	if err != nil || len(losses) == 0 {
		return err
	}
	writeLines(c.stderr, lossesHead(n), losses)
	defer c.signing.deadline.pause()()
	return c.confirm(ctx, "Remove the node, and abandon these volumes?")
}

func lossesHead(n *api.Node) string {
	return fmt.Sprintf("These services lose their data on node %s:", clean(n.GetHostname()))
}

// volumeLosses returns a line for each service that loses volumes if the node is removed.
func (d *daemon) volumeLosses(ctx context.Context, n *api.Node) (lines []string, err error) {
	if err := d.needs(ctx, warden.ContainersVersion, "volumes"); warden.CodeOf(err) == warden.CodeUnsupported {
		return nil, nil
	}
	dependents := (*api.Line).GetDependents
	if d.needs(ctx, warden.LostVolumesVersion, "") != nil { // older managers send no dependents
		dependents = (*api.Line).GetServices
	}
	found, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Dependents: true,
		Filters: []*api.Filter{{Key: "node", Values: []string{n.GetId()}}}})
	if err != nil {
		return nil, err
	}
	volumes := map[string][]string{} // by service
	for line, err := range found.each() {
		if err != nil {
			return nil, err
		}
		for _, service := range dependents(line) {
			volumes[service] = append(volumes[service], line.GetObject().GetVolume().GetName())
		}
	}
	for _, service := range slices.Sorted(maps.Keys(volumes)) {
		lines = append(lines, service+": volume "+strings.Join(volumes[service], ", "))
	}
	return lines, nil
}

package services

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func ImageCommand(c *cli.Run) *cobra.Command {
	return opt.Group("image", "Manage the images of nodes", "  wardenctl image ls --node w1\n  wardenctl image prune --node w1",
		imageListCommand(c), imagePruneCommand(c))
}

// nodeImages asks each node to list its images or, with prune, to remove the unused ones. If nodes
// is nil, it asks the local node.
func nodeImages(ctx context.Context, d *cli.Daemon, nodes []string, prune bool, each func(node string, reply *api.ImagesReply)) error {
	if nodes == nil {
		nodes = []string{"self"}
	}
	d.Reads = !prune
	var failed ui.Several
	for _, ref := range nodes {
		n, _, err := d.Node(ctx, ref, false)
		if err != nil {
			return err
		}
		reply, err := d.Control.Images(ctx, &api.NodeImagesRequest{Reference: n.GetId(), Prune: prune})
		if err != nil {
			failed = append(failed, api.FromError(err))
			continue
		}
		each(n.GetHostname(), reply)
	}
	return ui.Join(failed...)
}

func imageListCommand(c *cli.Run) *cobra.Command {
	var flags cli.ListFlags
	var nodes []string
	cmd := flags.Ls(&cobra.Command{
		Short:   "List the images of a node",
		Long:    `List the images of a node: those that Warden got, or all of its Docker Engine if this runs the images.`,
		Example: "  wardenctl image ls\n  wardenctl image ls --node w1 --node w2",
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if len(flags.Zones) > 0 {
				ids, err := flags.Zones.Nodes(ctx, d)
				if err := cmp.Or(err, flags.Zones.Check(ctx, d, false)); err != nil {
					return err
				}
				nodes = append([]string{}, ids...) // not nil, even for a zone without nodes
			}
			var rows []ui.Row
			err := nodeImages(ctx, d, nodes, false, func(node string, reply *api.ImagesReply) {
				for _, i := range reply.GetImages() {
					rows = append(rows, imageRows(&flags, node, i, time.Now())...)
				}
			})
			l := ui.Listing{
				Fields: []string{"Repository", "Tag", "Digest", "ID", "Node", "Used", "Size"},
				Shown:  []string{"Repository", "Tag", "ID", "Node", "Used", "Size"},
				Rows:   ui.RowsOf(rows),
			}
			return cmp.Or(flags.Print(c, l), err)
		}),
	})
	cmd.Flags().StringArrayVar(&nodes, "node", nil, "`NODE` to ask (repeatable; default: this one)")
	cmd.Flags().Var(&flags.Zones, "zone", "ask all nodes of `ZONE` (repeatable)")
	cmd.MarkFlagsMutuallyExclusive("node", "zone")
	return cmd
}

// imageRows returns a row for each name of an image, as Docker does. Pure.
func imageRows(flags *cli.ListFlags, node string, i *api.NodeImage, now time.Time) (rows []ui.Row) {
	const none = "<none>"
	used := ui.Ago(i.GetUsedNs(), now)
	if i.GetInUse() {
		used = "by a task"
	}
	names := i.GetNames()
	if len(names) == 0 {
		names = []string{""}
	}
	for _, name := range names {
		name, digest, _ := strings.Cut(name, "@")
		repository, tag := name, ""
		if at := strings.LastIndexByte(name, ':'); at > strings.LastIndexByte(name, '/') {
			repository, tag = name[:at], name[at+1:]
		}
		rows = append(rows, ui.Row{"Repository": cmp.Or(repository, none), "Tag": cmp.Or(tag, none), "Digest": cmp.Or(digest, none),
			"ID": flags.ID(strings.TrimPrefix(i.GetId(), "sha256:")), "Node": node,
			"Used": used, "Size": units.HumanSizeWithPrecision(float64(i.GetSizeBytes()), 3)})
	}
	return rows
}

func imagePruneCommand(c *cli.Run) *cobra.Command {
	var nodes []string
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Remove images that no task and no service needs",
		Long: `Remove the images of a node that no task has. Images stay if a service of the node's zone runs them, or may go back
to them after an update.

Of a Docker Engine's images, only those go that tasks brought there by digest, and that no container has and nobody has tagged.
Without a Docker Engine, Warden removes images by itself once nothing has needed them for a week.`,
		Example: "  wardenctl image prune --node w1",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			freed, removed := int64(0), 0
			err := nodeImages(ctx, d, nodes, true, func(node string, reply *api.ImagesReply) {
				freed, removed = freed+reply.GetFreedBytes(), removed+len(reply.GetImages())
				for _, i := range reply.GetImages() {
					c.Printf("%s: removed %s\n", ui.Clean(node), ui.Clean(strings.Join(append(i.GetNames(), i.GetId()), " ")))
				}
			})
			// A Docker Engine does not report the reclaimed space.
			if freed > 0 || removed == 0 && err == nil {
				c.Printf("Total reclaimed space: %s\n", units.HumanSizeWithPrecision(float64(freed), 3))
			}
			return err
		}),
	}
	cmd.Flags().StringArrayVar(&nodes, "node", nil, "`NODE` to clean up (repeatable; default: this one)")
	return cmd
}

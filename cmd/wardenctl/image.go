package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

func imageCommand(c *cli) *cobra.Command {
	return group("image", "Manage the images of nodes", "  wardenctl image ls --node w1\n  wardenctl image prune --node w1", imageListCommand(c), imagePruneCommand(c))
}

// nodeImages asks each node to list its images or, with prune, to remove the unused ones. If nodes
// is empty, it asks the local node.
func (d *daemon) nodeImages(ctx context.Context, nodes []string, prune bool, each func(node string, reply *api.ImagesReply)) error {
	if err := d.needs(ctx, warden.ContainersVersion, "wardenctl image"); err != nil {
		return err
	}
	if len(nodes) == 0 {
		nodes = []string{"self"}
	}
	d.reads = !prune
	var failed several
	for _, ref := range nodes {
		n, _, err := d.node(ctx, ref, false)
		if err != nil {
			return err
		}
		reply, err := d.control.Images(ctx, &api.NodeImagesRequest{Reference: n.GetId(), Prune: prune})
		if err != nil {
			failed = append(failed, api.FromError(err))
			continue
		}
		each(n.GetHostname(), reply)
	}
	return join(failed...)
}

func imageListCommand(c *cli) *cobra.Command {
	var flags listFlags
	var nodes []string
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the images of a node",
		Long:    `List the images of a node: those that Warden got, or all of its Docker Engine if this runs the images.`,
		Example: "  wardenctl image ls\n  wardenctl image ls --node w1 --node w2",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			var rows []row
			err := d.nodeImages(ctx, nodes, false, func(node string, reply *api.ImagesReply) {
				for _, i := range reply.GetImages() {
					rows = append(rows, imageRows(&flags, node, i, time.Now())...)
				}
			})
			l := listing{
				fields: []string{"Repository", "Tag", "Digest", "ID", "Node", "Used", "Size"},
				shown:  []string{"Repository", "Tag", "ID", "Node", "Used", "Size"},
				rows:   func(yield func([]row, error) bool) { yield(rows, nil) },
			}
			if perr := flags.print(c, l); perr != nil {
				return perr
			}
			return err
		}),
	}
	flags.add(cmd)
	cmd.Flags().StringArrayVar(&nodes, "node", nil, "`NODE` to ask (repeatable; default: this one)")
	return cmd
}

// imageRows returns a row for each name of an image, as Docker does. Pure.
func imageRows(flags *listFlags, node string, i *api.NodeImage, now time.Time) (rows []row) {
	used := ""
	switch {
	case i.GetInUse():
		used = "by a task"
	case i.GetUsedNs() != 0:
		used = ago(i.GetUsedNs(), now)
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
		rows = append(rows, row{"Repository": orNone(repository), "Tag": orNone(tag), "Digest": orNone(digest), "ID": flags.id(strings.TrimPrefix(i.GetId(), "sha256:")), "Node": node,
			"Used": used, "Size": units.HumanSizeWithPrecision(float64(i.GetSizeBytes()), 3)})
	}
	return rows
}

func orNone(s string) string {
	if s == "" {
		return "<none>"
	}
	return s
}

func imagePruneCommand(c *cli) *cobra.Command {
	var nodes []string
	cmd := &cobra.Command{
		Use:   "prune",
		Short: "Remove images that no task and no service needs",
		Long: `Remove the images of a node that no task has. Images stay if a service of the node's zone runs them, or may go back to them after an update.

Of a Docker Engine's images, only those go that tasks brought there by digest, and that no container has and nobody has tagged. Without a Docker Engine, Warden
removes images by itself once nothing has needed them for a week.`,
		Example: "  wardenctl image prune --node w1",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			freed, removed := int64(0), 0
			err := d.nodeImages(ctx, nodes, true, func(node string, reply *api.ImagesReply) {
				freed, removed = freed+reply.GetFreedBytes(), removed+len(reply.GetImages())
				for _, i := range reply.GetImages() {
					fmt.Fprintf(c.stdout, "%s: removed %s\n", clean(node), clean(strings.Join(append(i.GetNames(), i.GetId()), " ")))
				}
			})
			// A Docker Engine does not report the reclaimed space.
			if freed > 0 || removed == 0 && err == nil {
				fmt.Fprintf(c.stdout, "Total reclaimed space: %s\n", units.HumanSizeWithPrecision(float64(freed), 3))
			}
			return err
		}),
	}
	cmd.Flags().StringArrayVar(&nodes, "node", nil, "`NODE` to clean up (repeatable; default: this one)")
	return cmd
}

package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

func nodeApproveCommand(c *cli) *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "approve (NODE... | --all)",
		Short: "Let nodes back in that were away for long",
		Long: `Let workers back in whose certificate expired more than 90 days ago, or that missed a root rotation. Such a node connects and waits;
"wardenctl node ls" shows it as "Waiting". After the approval it renews its certificate and keeps its ID, labels and volumes.

Approve a node only if you have started it yourself: whoever has an old copy of its disk can wait in its place. "wardenctl status" shows the address that
it connects from. An approval is good for one renewal, within a day.`,
		Example: "  wardenctl node approve worker-1\n  wardenctl node approve --all",
		Args: func(cmd *cobra.Command, args []string) error {
			if all {
				return takes(0, 0)(cmd, args)
			}
			return takes(1, -1)(cmd, args)
		},
		ValidArgsFunction: names(c, api.Kind_KIND_NODE),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if err := d.needs(ctx, warden.ApprovalsVersion, "approving nodes"); err != nil {
				return err
			}
			if all {
				var err error
				if args, err = c.waiting(ctx, d); err != nil {
					return err
				}
			}
			return c.each(args, func(ref string) (string, error) {
				reply, err := d.control.ApproveNode(ctx, &api.ReferenceRequest{Reference: ref})
				if err != nil {
					return "", err
				}
				c.changed(reply)
				return ref, nil
			})
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "approve all nodes that are waiting")
	return cmd
}

// waiting returns the IDs of the nodes that wait for approval. It tells the user if more nodes may
// follow.
func (c *cli) waiting(ctx context.Context, d *daemon) (ids []string, err error) {
	nodes, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE})
	if err != nil {
		return nil, err
	}
	away := 0
	for l, err := range nodes.each() {
		switch {
		case err != nil:
			return nil, err
		case l.GetNode().GetWaitsAt() != "":
			ids = append(ids, l.GetNode().GetNodeId())
		case l.GetNode().GetLiveness() != api.Liveness_LIVENESS_READY:
			away++
		}
	}
	if away > 0 {
		c.warn("%s not connected: repeat this command if `wardenctl node ls` shows more as Waiting", plural(away, "node is", "nodes are"))
	} else if len(ids) == 0 {
		fmt.Fprintln(c.stderr, "wardenctl: note: no node waits for approval")
	}
	return ids, nil
}

// noteWaiting says which nodes wait for an approval.
func (c *cli) noteWaiting(nodes []string) {
	for _, id := range nodes {
		fmt.Fprintf(c.stderr, "wardenctl: note: node %s waits for approval: if you have started it, run `wardenctl node approve %s`\n", clean(id), clean(id))
	}
}

package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
)

func nodeApproveCommand(c *cli) *cobra.Command {
	var all bool
	var keyText string
	var key []byte
	cmd := &cobra.Command{
		Use:   "approve (NODE... | --all)",
		Short: "Let nodes back in after a long absence or a restore",
		Long: `Let workers back in whose certificate expired more than 90 days ago, or that missed a root rotation. Such a node connects and waits;
"wardenctl node ls" shows it as "Waiting". After the approval it renews its certificate and keeps its ID, labels and volumes.

Approve a node only if you have started it yourself: whoever has an old copy of its disk can wait in its place. "wardenctl status" shows the address that
it connects from. An approval is good for one renewal, within a day.

After "warden restore", every node waits. Approve only nodes that were not removed after the backup. A node shows as "Waiting (new key)"
if its key is in neither the backup nor the export. --all skips such a node. Compare its key with "wardenctl status" on that host, and approve it by name.

If the restore had no export of the audit log, a removed node waits like any other. --all then names the nodes first, and asks if standard input is
a terminal.`,
		Example: "  wardenctl node approve worker-1\n  wardenctl node approve --all",
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case all:
				return takes(0, 0)(cmd, args)
			case cmd.Flags().Changed("key"):
				var err error
				if key, err = hex.DecodeString(strings.Join(strings.Fields(keyText), "")); err != nil || len(key) != sha256.Size {
					return usage(cmd, "--key needs the 64 hexadecimal digits that `wardenctl status` shows on the node")
				}
				return takes(1, 1)(cmd, args)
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
				reply, err := c.approve(ctx, d, ref, key, !all)
				if err != nil {
					return "", err
				}
				c.changed(reply)
				return ref, nil
			})
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "approve all nodes that are waiting")
	cmd.Flags().StringVar(&keyText, "key", "", "after a restore, approve the node only if it has this `KEY`")
	c.yesFlag(cmd, "with --all, approve without asking")
	cmd.MarkFlagsMutuallyExclusive("all", "key")
	return cmd
}

// approve approves one node. If key is nil and the user has named the node, approve also accepts
// the new key with which the node waits.
func (c *cli) approve(ctx context.Context, d *daemon, ref string, key []byte, named bool) (*api.ChangeReply, error) {
	if key == nil {
		reply, refusal := d.control.ApproveNode(ctx, &api.ReferenceRequest{Reference: ref})
		if !named || warden.CodeOf(api.FromError(refusal)) != warden.CodeWrongKey {
			return reply, refusal
		}
		found, err := d.list(ctx, api.Kind_KIND_NODE, false, ref)
		if err != nil || len(found.Nodes) != 1 || len(found.Nodes[0].NewKey) == 0 {
			return nil, cmp.Or(err, refusal)
		}
		key = found.Nodes[0].NewKey
		fmt.Fprintf(c.stderr, "wardenctl: note: approving the new key %x of the host at %s\n", key, clean(found.Nodes[0].WaitsAt))
	} else if err := d.needs(ctx, warden.RestoreVersion, "--key"); err != nil {
		return nil, err
	}
	return d.control.ApproveKey(ctx, &api.ApproveKeyRequest{Reference: ref, KeyHash: key})
}

// waiting returns the IDs of the nodes that wait for approval. It tells the user if more nodes may
// follow. Errors: those of confirmRestored and of the calls.
func (c *cli) waiting(ctx context.Context, d *daemon) (ids []string, err error) {
	nodes, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE})
	if err != nil {
		return nil, err
	}
	away, skipped := 0, false
	var restored []string
	for l, err := range nodes.each() {
		switch {
		case err != nil:
			return nil, err
		case len(l.GetNode().GetNewKey()) > 0:
			skipped = true
			c.warn("skipped node %s, which %s", l.GetObject().GetNode().GetHostname(), clusterhealth.WaitsAfterRestore(l.GetNode()))
		case l.GetNode().GetWaitsAt() != "":
			ids = append(ids, l.GetNode().GetNodeId())
			if n := l.GetObject().GetNode(); n.GetRestored() {
				restored = append(restored, n.Hostname)
			}
		case l.GetNode().GetLiveness() != api.Liveness_LIVENESS_READY:
			away++
		}
	}
	if away > 0 {
		c.warn("%s not connected: repeat this command if `wardenctl node ls` shows more as Waiting", plural(away, "node is", "nodes are"))
	} else if len(ids) == 0 && !skipped {
		fmt.Fprintln(c.stderr, "wardenctl: note: no node waits for approval")
	}
	return ids, c.confirmRestored(ctx, d, restored)
}

// confirmRestored warns if the restore could not know which nodes were removed after the backup. It
// then asks at a terminal. Errors: CodeDenied unless the answer is yes.
func (c *cli) confirmRestored(ctx context.Context, d *daemon, hosts []string) error {
	if len(hosts) == 0 {
		return nil
	}
	cluster, err := d.clusterBasics(ctx)
	if err != nil || cluster.GetRestore().GetExported() {
		return err
	}
	slices.Sort(hosts)
	c.warn("the restore had no export of the audit log, so --all also approves a node that was removed after the backup, and that node gets secrets again. "+
		"Remove such a node with `wardenctl node rm --force NAME`. These nodes wait: %s", strings.Join(hosts, ", "))
	defer c.signing.deadline.pause()()
	return c.confirm(ctx, "Approve "+plural(len(hosts), "node", "nodes")+"?")
}

// noteWaiting says which nodes wait for an approval.
func (c *cli) noteWaiting(nodes []*api.Line) {
	const shown = 10
	for i, l := range nodes {
		if i == shown {
			fmt.Fprintf(c.stderr, "wardenctl: note: %s for approval\n", plural(len(nodes)-i, "more node waits", "more nodes wait"))
			break
		}
		if n := l.GetObject().GetNode(); n.GetRestored() {
			fmt.Fprintf(c.stderr, "wardenctl: note: node %s %s\n", clean(n.Hostname), clean(clusterhealth.WaitsAfterRestore(l.GetNode())))
			continue
		}
		id := l.GetNode().GetNodeId()
		fmt.Fprintf(c.stderr, "wardenctl: note: node %s waits for approval: if you have started it, run `wardenctl node approve %s`\n", clean(id), clean(id))
	}
}

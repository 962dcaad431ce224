package nodes

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/namelist"
)

func approveCommand(c *cli.Run) *cobra.Command {
	var all bool
	var keyText string
	var key []byte
	cmd := &cobra.Command{
		Use:   "approve (NODE... | --all)",
		Short: "Let nodes back in after a long absence or a restore",
		Long: `Let workers back in whose certificate expired more than 90 days ago, or that missed a root rotation. Such a node
connects and waits; "wardenctl node ls" shows it as "Waiting". After the approval it renews its certificate and keeps its ID,
labels and volumes.

Approve a node only if you have started it yourself: whoever has an old copy of its disk can wait in its place. "wardenctl status"
shows the address that it connects from. An approval is good for one renewal, within a day.

After "warden restore", every node waits. Approve only nodes that were not removed after the backup. A node shows as "Waiting (new
key)" if its key is in neither the backup nor the export. --all skips such a node. Compare its key with "wardenctl status" on that
host, and approve it by name.

# A restore without the audit log
If the restore had no export of the audit log, a removed node waits like any other. --all then names the nodes first, and asks if
standard input is a terminal.`,
		Example: "  wardenctl node approve worker-1\n  wardenctl node approve --all",
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case all:
				return opt.Takes(0, 0)(cmd, args)
			case cmd.Flags().Changed("key"):
				var err error
				if key, err = hex.DecodeString(strings.Join(strings.Fields(keyText), "")); err != nil || len(key) != sha256.Size {
					return opt.Usage(cmd, "--key needs the 64 hexadecimal digits that `wardenctl status` shows on the node")
				}
				return opt.Takes(1, 1)(cmd, args)
			}
			return opt.Takes(1, -1)(cmd, args)
		},
		ValidArgsFunction: c.Names(api.Kind_KIND_NODE),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if all {
				var err error
				if args, err = waiting(ctx, c, d); err != nil {
					return err
				}
			}
			return c.Each(args, func(ref string) (string, error) {
				return ref, c.Outcome(approve(ctx, c, d, ref, key, !all))
			})
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "approve all nodes that are waiting")
	cmd.Flags().StringVar(&keyText, "key", "", "after a restore, approve the node only if it has this `KEY`")
	c.YesFlag(cmd, "with --all, approve without asking")
	cmd.MarkFlagsMutuallyExclusive("all", "key")
	return cmd
}

// approve approves one node. If key is nil and the user has named the node, approve also accepts
// the new key with which the node waits.
func approve(ctx context.Context, c *cli.Run, d *cli.Daemon, ref string, key []byte, named bool) (*api.ChangeReply, error) {
	if key == nil {
		reply, refusal := d.Control.ApproveNode(ctx, &api.ReferenceRequest{Reference: ref})
		if !named || cli.Code(refusal) != warden.CodeWrongKey {
			return reply, refusal
		}
		found, err := d.List(ctx, api.Kind_KIND_NODE, false, ref)
		if err != nil || len(found.Nodes) != 1 || len(found.Nodes[0].NewKey) == 0 {
			return nil, cmp.Or(err, refusal)
		}
		key = found.Nodes[0].NewKey
		c.Note("approving the new key %x of the host at %s", key, found.Nodes[0].WaitsAt)
	}
	return d.Control.ApproveKey(ctx, &api.ApproveKeyRequest{Reference: ref, KeyHash: key})
}

// waiting returns the IDs of the nodes that wait for approval. It tells the user if more nodes may
// follow. Errors: those of confirmRestored and of the calls.
func waiting(ctx context.Context, c *cli.Run, d *cli.Daemon) (ids []string, err error) {
	away, skipped := 0, false
	var restored []string
	for l, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE}) {
		switch {
		case err != nil:
			return nil, err
		case len(l.GetNode().GetNewKey()) > 0:
			skipped = true
			c.Warn("skipped node %s, which %s", l.GetObject().GetNode().GetHostname(), clusterhealth.WaitsAfterRestore(l.GetNode()))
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
		c.Warn("%s not connected: repeat this command if `wardenctl node ls` shows more as Waiting", namelist.Plural(away, "node is", "nodes are"))
	} else if len(ids) == 0 && !skipped {
		c.Note("no node waits for approval")
	}
	return ids, confirmRestored(ctx, c, d, restored)
}

// confirmRestored warns if the restore could not know which nodes were removed after the backup. It
// then asks at a terminal. Errors: CodeDenied unless the answer is yes.
func confirmRestored(ctx context.Context, c *cli.Run, d *cli.Daemon, hosts []string) error {
	if len(hosts) == 0 {
		return nil
	}
	cluster, err := d.ClusterBasics(ctx)
	if err != nil || cluster.GetRestore().GetExported() {
		return err
	}
	slices.Sort(hosts)
	c.Warn("the restore had no export of the audit log, so --all also approves a node that was removed after the backup, "+
		"and that node gets secrets again. "+
		"Remove such a node for good with `wardenctl node rm --force NAME`. These nodes wait: %s", strings.Join(hosts, ", "))
	defer c.Signing.Deadline.Pause()()
	return c.Confirm(ctx, "Approve "+namelist.Plural(len(hosts), "node", "nodes")+"?")
}

// noteWaiting says which nodes wait for an approval.
func noteWaiting(c *cli.Run, nodes []*api.Line) {
	const shown = 10
	for i, l := range nodes {
		if i == shown {
			c.Note("%s for approval", namelist.Plural(len(nodes)-i, "more node waits", "more nodes wait"))
			break
		}
		if n := l.GetObject().GetNode(); n.GetRestored() {
			c.Note("node %s %s", n.Hostname, clusterhealth.WaitsAfterRestore(l.GetNode()))
			continue
		}
		id := l.GetNode().GetNodeId()
		c.Note("node %s waits for approval: if you have started it, run `wardenctl node approve %s`", id, id)
	}
}

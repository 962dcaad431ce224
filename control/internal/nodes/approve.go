package nodes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
)

// ApproveNode lets a node renew its certificate once, although the certificate expired more than
// warden.ExpiredKept ago or its root is not trusted any more, or the cluster was restored. The node
// must be waiting for approval, because anyone with an old copy of the node's key could use a spare
// approval.
func ApproveNode(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return approve(ctx, s, r.Reference, nil)
}

// ApproveKey is like ApproveNode after a restore, but the caller names the node's key. The approval
// therefore cannot go to another host that has connected under the node's ID meanwhile.
func ApproveKey(ctx context.Context, s *core.Call, r *api.ApproveKeyRequest) (*api.ChangeReply, error) {
	if len(r.KeyHash) != sha256.Size {
		return nil, warden.Errorf(warden.CodeInvalid, "approving a key", "the hash of the key has %d bytes, want %d", len(r.KeyHash), sha256.Size)
	}
	return approve(ctx, s, r.Reference, r.KeyHash)
}

// approve implements both calls. A nil key stands for the recorded key.
func approve(ctx context.Context, s *core.Call, ref string, key []byte) (*api.ChangeReply, error) {
	op := "approving node " + ref
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(ref)
		if t := v.Tombstone(ref); t != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeEvicted, op,
				"it was removed at %s and cannot come back", warden.FormatTime(time.Unix(0, t.RemovedNs))),
				"join its host again with a new token")
		}
		id, err := v.Resolve(api.Kind_KIND_NODE, ref)
		if err != nil {
			return c, err
		}
		n := v.Node(id)
		c.ID, c.Name = id, n.Hostname
		if err := cmp.Or(s.Require(policy.Maintain, n.Zone), s.Owns(v, n)); err != nil {
			return c, warden.Wrap(op, err)
		}
		now := time.Now()
		recorded := key == nil || bytes.Equal(key, n.KeyHash)
		if n.Approved(now) && recorded {
			c.Already = n.Meta
			return c, nil
		}
		state := s.Cluster.NodeStates([]string{id})[0]
		if state.GetWaitsAt() == "" {
			return c, warden.Wrap(op, whyNotWaiting(n, v.Cluster().GetRootRotation(), now))
		}
		next := api.Clone(n)
		switch {
		case key == nil && len(state.NewKey) > 0:
			return c, warden.Hint(warden.Errorf(warden.CodeWrongKey, op, "the node waits with a key that the backup does not know"),
				"`wardenctl status` on the node shows its key. An admin can approve that key with `wardenctl node approve "+id+" --key KEY`")
		case recorded:
		case n.Restored && bytes.Equal(key, state.NewKey):
			next.KeyHash, next.NextKeyHash = key, nil
		default:
			return c, warden.Hint(warden.Errorf(warden.CodeWrongKey, op, "the host at %s waits with another key", state.WaitsAt),
				"compare the key with `wardenctl status` on the node. If the key is right, "+
					"another host poses as the node: block that host's address, and repeat the command")
		}
		next.ApprovedNs = now.UnixNano()
		c.Ops = []*api.Operation{store.Put(next, n.Meta.Version)}
		return c, nil
	})
}

// whyNotWaiting says why a node needs no approval, or cannot have one yet. Pure.
func whyNotWaiting(n *api.Node, rotation *api.RootRotation, now time.Time) error {
	end := time.Unix(0, n.GetLeafNotAfterNs())
	switch alone := end.Add(warden.ExpiredKept); {
	case n.GetRestored():
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "it has not connected since the restore"),
			"`wardenctl status` on the node says why")
	case n.RenewsAlone():
		return warden.Errorf(warden.CodeInvalid, "", "it does not wait for approval: a manager renews its certificate by itself")
	case !rotation.UnderWay() && n.GetLeafGeneration() < rotation.GetGeneration():
	case now.Before(end):
		return warden.Errorf(warden.CodeInvalid, "", "it does not wait for approval: its certificate is valid until %s", warden.FormatTime(end))
	case now.Before(alone):
		return warden.Errorf(warden.CodeInvalid, "",
			"it does not wait for approval: its certificate expired at %s, and until %s the node renews it by itself when it connects",
			warden.FormatTime(end), warden.FormatTime(alone))
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "it is not connected to any manager"),
		"start its daemon first, then repeat this command")
}

// AwaitApproved returns the nodes that are not ready. It first gives the approved ones some time,
// because a script resumes the cluster right after its approvals.
func AwaitApproved(ctx context.Context, s *core.Call) (absent []*api.Node) {
	const returnTime = 10 * time.Second // in which an approved node can renew its certificate
	ctx, cancel := context.WithTimeout(ctx, returnTime)
	defer cancel()
	for {
		absent = notReady(s)
		if !slices.ContainsFunc(absent, func(n *api.Node) bool { return !n.Restored }) || !warden.Sleep(ctx, warden.ReportPeriod/5) {
			return absent
		}
	}
}

// notReady returns the nodes that are not ready at this moment.
func notReady(s *core.Call) (absent []*api.Node) {
	nodes := s.Seen().Nodes()
	for i, state := range s.Cluster.NodeStates(core.NodeIDs(nodes)) {
		if state.GetLiveness() != api.Liveness_LIVENESS_READY {
			absent = append(absent, nodes[i])
		}
	}
	return absent
}

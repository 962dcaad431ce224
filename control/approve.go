package control

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// approveNode lets a node renew its certificate once, although the certificate expired more than
// warden.ExpiredKept ago or its root is no longer trusted. The node must be waiting for approval,
// because anyone with an old copy of the node's key could use a spare approval.
func (s *call) approveNode(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "approving node " + r.Reference
	return s.alter(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_NODE, action: "approve node", name: r.Reference}
		if v.ApplyVersion() < warden.ApprovalsVersion {
			return c, upgradeFirst(op, "older managers cannot approve nodes")
		}
		if t := v.Tombstone(r.Reference); t != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeEvicted, op, "it was removed at %s and cannot come back", warden.FormatTime(time.Unix(0, t.RemovedNs))),
				"join its host again with a new token")
		}
		id, err := v.Resolve(api.Kind_KIND_NODE, r.Reference)
		if err != nil {
			return c, err
		}
		n := v.Node(id)
		c.id, c.name = id, n.Hostname
		if err := s.owns(v, n); err != nil {
			return c, warden.Wrap(op, err)
		}
		now := time.Now()
		if n.Approved(now) {
			c.already = n.Meta
			return c, nil
		}
		if s.cfg.Cluster.NodeStates([]string{id})[0].GetWaitsAt() == "" {
			return c, warden.Wrap(op, whyNotWaiting(n, v.Cluster().GetRootRotation(), now))
		}
		next := api.Clone(n)
		next.ApprovedNs = now.UnixNano()
		c.ops = []*api.Operation{store.Put(next, n.Meta.Version)}
		return c, nil
	})
}

// whyNotWaiting says why a node needs no approval, or cannot have one yet. Pure.
func whyNotWaiting(n *api.Node, rotation *api.RootRotation, now time.Time) error {
	end := time.Unix(0, n.GetLeafNotAfterNs())
	switch alone := end.Add(warden.ExpiredKept); {
	case n.RenewsAlone():
		return warden.Errorf(warden.CodeInvalid, "", "it does not wait for approval: a manager renews its certificate by itself")
	case !rotation.UnderWay() && n.GetLeafGeneration() < rotation.GetGeneration():
	case now.Before(end):
		return warden.Errorf(warden.CodeInvalid, "", "it does not wait for approval: its certificate is valid until %s", warden.FormatTime(end))
	case now.Before(alone):
		return warden.Errorf(warden.CodeInvalid, "", "it does not wait for approval: its certificate expired at %s, and until %s the node renews it by itself when it connects",
			warden.FormatTime(end), warden.FormatTime(alone))
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "it is not connected to any manager"), "start its daemon first, then repeat this command")
}

package admission

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/join"
	"warden/store"
)

// approve approves a node that has been away for a long time, with a token instead of an operator's
// command. The token must match the node's role and zone. The approval consumes one use of the
// token.
func (r *Registrar) approve(ctx context.Context, a join.Admission) (*api.JoinGrant, error) {
	op := "approving a node by token " + a.TokenID
	for {
		v, now := r.cfg.Store.View(), time.Now()
		nodes, t := v.NodesByKey(a.KeyHash[:]), v.Token(a.TokenID)
		i := slices.IndexFunc(nodes, func(n *api.Node) bool { return n.HasKey(a.KeyHash) })
		switch {
		case t == nil:
			return nil, warden.Errorf(warden.CodeUnknownToken, op, "the token does not exist")
		case i < 0:
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "no node of the token's cluster has this host's key"),
				"to join as a new node, run `wardenctl swarm leave` first, which stops this node's tasks and deletes its keys")
		}
		n, role := nodes[i], nodes[i].EffectiveRole()
		// The node may have been stolen and removed after the backup. A token would give the thief
		// that node's labels, tasks and secrets.
		if n.Restored {
			return nil, warden.Hint(warden.Errorf(warden.CodeDenied, op, "after a restore, only an operator can approve a node"), "on a manager, run `wardenctl node approve "+n.Id+"`")
		}
		if zone := cmp.Or(t.Zone, warden.DefaultZone); t.Role != role || zone != n.Zone {
			return nil, warden.Hint(warden.Errorf(warden.CodeBinding, op, "the token is for a %s in zone %s, but node %s is a %s in zone %s", t.Role.Word(), zone, n.Id, role.Word(), n.Zone),
				fmt.Sprintf("create a token with `wardenctl swarm join-token --zone %s %s`", n.Zone, role.Word()))
		}
		grant := &api.JoinGrant{ClusterId: v.Cluster().Id, NodeId: n.Id, Role: role, Zone: n.Zone, Approved: true}
		if n.Approved(now) {
			return grant, nil
		}
		next := api.Clone(n)
		next.ApprovedNs = now.UnixNano()
		res, err := r.cfg.Propose(ctx, store.NamedCommand("approve node", r.joiner(n, a),
			&api.Operation{Of: &api.Operation_UseToken{UseToken: &api.UseToken{TokenId: t.Id}}}, store.Put(next, n.Meta.Version)))
		if err == nil {
			return grant, nil
		}
		if warden.CodeOf(err) == warden.CodeConflict {
			err = r.Seen(ctx, res)
		}
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
}

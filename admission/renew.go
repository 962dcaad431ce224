package admission

import (
	"bytes"
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/peers"
	"warden/store"
)

// These constants limit how often a node can restart an unfinished renewal at one manager, because
// each attempt creates a key and a log entry. An honest node also has an unfinished renewal if its
// manager is killed or cut off in the middle of it.
const (
	unfinishedBurst  = 8
	unfinishedPeriod = 30 * time.Second
)

// Renew commits the hash of the node's next key, and then returns a leaf for that key. It
// implements dispatcher.Config.Issue. keyHash identifies the key that authenticated the session.
// That key must be the recorded one, which ties each renewal to the key that it replaces.
func (r *Registrar) Renew(ctx context.Context, nodeID string, keyHash [32]byte, csr []byte, reason string) (*api.InstallRequest, error) {
	op := "renewing the leaf of node " + nodeID
	parsed, err := ca.ParseCSR(csr)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if parsed.KeyHash == keyHash {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the node sent its old key instead of a new one")
	}
	for first := true; ; first = false {
		v := r.cfg.Store.View()
		n := v.Node(nodeID)
		if n == nil || !bytes.Equal(n.KeyHash, keyHash[:]) {
			return nil, warden.Errorf(warden.CodeWrongKey, op, "the session's key is not the recorded one")
		}
		// Check the time first, so that an attempt that is bound to fail does not count against the
		// node's limit.
		if err := v.CheckTime(time.Now()); err != nil {
			return nil, warden.Wrap(op, err)
		}
		if len(n.NextKeyHash) > 0 && first {
			if ok, _ := r.unfinished.Spend(nodeID, "", time.Now()); !ok {
				return nil, warden.Errorf(warden.CodeLimited, op, "it was started %d times and never finished", unfinishedBurst)
			}
		}
		authority, err := r.cfg.Keys.Authority(v.Cluster())
		if err != nil {
			return nil, err
		}
		next := api.Clone(n)
		next.NextKeyHash = parsed.KeyHash[:]
		next.LeafRole, next.LeafZone, next.LeafGeneration = n.EffectiveRole(), n.Zone, v.Cluster().IssuingGeneration
		next.LeafDekGeneration = 0
		if next.LeafRole == api.Role_ROLE_MANAGER {
			next.LeafDekGeneration = v.Cluster().DekGeneration
		}
		if _, err := r.issueInto(authority, next, parsed, v, true, time.Now()); err != nil {
			return nil, warden.Wrap(op, err)
		}
		res, err := r.cfg.Propose(ctx, r.command(store.RenewCertificate, store.Put(next, n.Meta.Version)))
		if warden.CodeOf(err) == warden.CodeConflict {
			if err := r.Seen(ctx, res); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
		r.cfg.Logger.Info("issued leaf", "node_id", nodeID, "reason", reason, "role", next.LeafRole.Word(), "zone", next.LeafZone)
		return &api.InstallRequest{
			Chain: authority.Chain(next.Leaf), Role: next.LeafRole, Zone: next.LeafZone, Lock: clusterkeys.LockStateOf(v.Cluster()), Managers: peers.List(r.cfg.Store.View()),
		}, nil
	}
}

// Prove commits a node's next key as its current key. Call it after a handshake has proved that the
// node has the key.
func (r *Registrar) Prove(ctx context.Context, id ca.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for {
		n := r.cfg.Store.View().Node(id.NodeID)
		if n == nil {
			return warden.Errorf(warden.CodeDenied, "committing the key of node "+id.NodeID, "no record")
		}
		if !bytes.Equal(n.NextKeyHash, id.KeyHash[:]) {
			return nil
		}
		next := api.Clone(n)
		next.KeyHash, next.NextKeyHash = n.NextKeyHash, nil
		next.LeafNotBeforeNs, next.LeafNotAfterNs = id.NotBefore.UnixNano(), id.NotAfter.UnixNano()
		res, err := r.cfg.Propose(ctx, r.command(store.ConfirmNodeKey, store.Put(next, n.Meta.Version)))
		if err != nil && warden.CodeOf(err) != warden.CodeConflict {
			return err
		}
		if serr := r.Seen(ctx, res); serr != nil || err == nil {
			return serr
		}
	}
}

// Seen waits until the view includes the command that produced res, whether the command was applied
// or refused. On the leader it returns at once. If res is nil because the leader returned only an
// error, Seen catches up with the leader instead.
func (r *Registrar) Seen(ctx context.Context, res *api.Result) error {
	switch {
	case res == nil:
		return r.cfg.CatchUp(ctx)
	case r.cfg.Store.View().Index() >= res.Index:
		return nil
	}
	return r.cfg.Store.WaitApplied(ctx, res.Index)
}

// command returns a command whose author is this manager's renewal component.
func (r *Registrar) command(action string, op *api.Operation) *api.Command {
	return store.NamedCommand(action, store.System("renewal", r.cfg.NodeID), op)
}

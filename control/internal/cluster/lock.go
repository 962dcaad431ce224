// Package cluster handles the calls about the cluster as a whole: its settings, the lock, the keys
// of disks and tunnels, backups, and the hold after a restore.
package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/control/internal/core"
	"warden/control/internal/networks"
	"warden/internal/clients/finding"
	"warden/store"
)

// UpdateCluster changes the settings of the cluster. A value that is out of range is refused, not
// clamped. Turning autolock on while it is on is refused, because the caller's new key would not be
// the cluster's key.
func UpdateCluster(ctx context.Context, s *core.Call, r *api.UpdateClusterRequest) (*api.ChangeReply, error) {
	const op = "updating the cluster"
	ttl := time.Duration(r.LeafTtlNs)
	if ttl != 0 && (ttl < warden.LeafTTLMin || ttl > warden.LeafTTLMax) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a certificate lifetime of %s is out of range", ttl),
			fmt.Sprintf("give one from %s to %s", warden.LeafTTLMin, warden.LeafTTLMax))
	}
	if r.CompanyCa != nil {
		return changeCompanyCA(ctx, s, r)
	}
	if r.ReleaseBrake {
		return releaseBrake(ctx, s, r)
	}
	var to *autolock.Recipient
	if r.Autolock != nil && *r.Autolock {
		parsed, err := autolock.ParseRecipient(r.UnlockRecipient)
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
		to = &parsed
	}
	var warnings []string
	reply, err := Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (changed bool, err error) {
		if done, err := s.CheckBasis(op, c.Meta, r.Version); done || err != nil {
			return false, err
		}
		if changed, warnings, err = setIdentities(op, c, r); err != nil {
			return false, err
		}
		if err := checkOwnIssuer(op, c); err != nil {
			return false, err
		}
		if period := time.Duration(r.HeartbeatNs); period != 0 && period != c.Heartbeat() {
			if err := api.CheckHeartbeat(r.HeartbeatNs); err != nil {
				return false, warden.Wrap(op, err)
			}
			c.HeartbeatNs, changed, warnings = r.HeartbeatNs, true, append(warnings, heartbeatWarnings(period)...)
		}
		if set, more, err := setDefaultQuotas(s.Seen(), op, c, r.DefaultQuotas); err != nil {
			return false, err
		} else if set {
			changed, warnings = true, append(warnings, more...)
		}
		if r.ForceRotateBase > c.ForceRotateBase {
			c.ForceRotateBase, changed = r.ForceRotateBase, true
		}
		if ttl != 0 && c.LeafTtlNs != r.LeafTtlNs {
			c.LeafTtlNs, changed = r.LeafTtlNs, true
		}
		if to := r.PlacementStrategy; to != api.PlacementStrategy_PLACEMENT_STRATEGY_UNSPECIFIED {
			switch {
			case !to.Known():
				return false, warden.Errorf(warden.CodeInvalid, op, "the placement strategy is none of spread, binpack and random")
			case to != c.PlacementStrategy:
				c.PlacementStrategy, changed = to, true
			}
		}
		if retention := time.Duration(r.AuditRetentionNs); retention != 0 {
			if err := api.CheckAuditRetention(retention); err != nil {
				return false, warden.Wrap(op, err)
			}
			if retention != c.AuditRetention() {
				c.AuditRetentionNs, changed = r.AuditRetentionNs, true
			}
		}
		if r.DataPathPort != 0 && api.DataPathOf(r.DataPathPort) != api.DataPathOf(c.DataPathPort) {
			if err := moveDataPath(op, c, s.Seen().Nodes(), r.DataPathPort); err != nil {
				return false, err
			}
			changed = true
		}
		for _, pool := range r.AddressPoolsAdd {
			if !slices.Contains(c.AddressPools, pool) {
				if err := networks.SparesManagers(ctx, s, pool); err != nil {
					return false, warden.Wrap(op, err)
				}
				c.AddressPools, changed = append(c.AddressPools, pool), true
				warnings = append(warnings, poolWarnings(s.Seen(), pool)...)
			}
		}
		if r.AutoUnlock != nil {
			if err := checkAutoUnlock(op, c, r); err != nil {
				return false, err
			}
			changed = setAutoUnlock(c, *r.AutoUnlock) || changed
		}
		changed = setSharesRequired(c, r.SharesRequired) || changed
		if r.Autolock == nil || c.Autolock == *r.Autolock && (to == nil || string(c.UnlockRecipient) == string(to[:])) {
			return changed, nil
		}
		if c.Autolock && to != nil {
			return false, warden.Hint(warden.Errorf(warden.CodeExists, op, "autolock is on already, under unlock key %s", c.UnlockKeyId),
				"to replace the key, run `wardenctl swarm unlock-key --rotate`")
		}
		relock(c, to)
		return true, recordShares(op, c, r.UnlockShares)
	})
	if err == nil {
		reply.Warnings = append(reply.Warnings, warnings...)
	}
	return reply, err
}

// checkAutoUnlock refuses a request that allows automatic unlock where it could have no effect.
func checkAutoUnlock(op string, c *api.Cluster, r *api.UpdateClusterRequest) error {
	if locked := *cmp.Or(r.Autolock, &c.Autolock); r.GetAutoUnlock() && !locked {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "automatic unlock needs autolock"),
			"turn both on with `wardenctl swarm update --autolock=true --auto-unlock allow`; "+
				"whoever can use a manager's TPM or unlock program can then unlock that manager")
	}
	return nil
}

// setAutoUnlock allows or forbids automatic unlock, and reports whether that is a change. After a
// ban, every manager needs a DEK and a node key that its unlock program could never reach.
func setAutoUnlock(c *api.Cluster, allow bool) bool {
	if c.AutoUnlock == allow {
		return false
	}
	c.AutoUnlock = allow
	c.LockGeneration++
	if !allow {
		c.DekGeneration++
	}
	return true
}

// RotateUnlockKey replaces the cluster's unlock recipient. Each manager then creates a new DEK and
// node key, and seals its keys to the new recipient. Errors: CodeInvalid if autolock is off, or if
// the recipient would give no protection.
func RotateUnlockKey(ctx context.Context, s *core.Call, r *api.RotateUnlockKeyRequest) (*api.ChangeReply, error) {
	const op = "rotating the unlock key"
	to, err := autolock.ParseRecipient(r.UnlockRecipient)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	return Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		switch {
		case !c.Autolock:
			return false, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "autolock is off: there is no unlock key"),
				"turn it on with `wardenctl swarm update --autolock=true`, which makes one")
		case string(c.UnlockRecipient) == string(to[:]): // the call was made again
			return false, nil
		}
		relock(c, &to)
		return true, recordShares(op, c, r.UnlockShares)
	})
}

// relock sets the cluster's unlock recipient; nil turns autolock off. With a new unlock key, every
// manager needs a DEK that the old key never sealed.
func relock(c *api.Cluster, to *autolock.Recipient) {
	c.LockGeneration++
	c.UnlockShares = nil
	c.Autolock, c.UnlockRecipient, c.UnlockKeyId = to != nil, nil, ""
	c.AutoUnlock = c.AutoUnlock && c.Autolock
	if to != nil {
		c.UnlockRecipient, c.UnlockKeyId = to[:], to.KeyID()
		c.DekGeneration++
	}
}

// recordShares records the shares of the cluster's new unlock key. record is nil for a whole key.
func recordShares(op string, c *api.Cluster, record *api.KeyShares) error {
	c.UnlockShares = record
	return warden.Wrap(op, record.Check(c.UnlockKeyId))
}

// RotateDEK makes every manager create a new DEK and node key, and reseal its state.
func RotateDEK(ctx context.Context, s *core.Call, _ *api.RotateDEKRequest) (*api.ChangeReply, error) {
	return Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		c.DekGeneration++
		return true, nil
	})
}

// RotateTunnelKeys has every node make new keys for the traffic between nodes.
func RotateTunnelKeys(ctx context.Context, s *core.Call, _ *api.RotateTunnelKeysRequest) (*api.ChangeReply, error) {
	return Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		c.TunnelEpoch++
		return true, nil
	})
}

// Change applies plan to the cluster's record and commits the result, unless plan reports no
// change.
func Change(ctx context.Context, s *core.Call, action string, plan func(*api.Cluster) (changed bool, err error)) (*api.ChangeReply, error) {
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := api.Clone(v.Cluster())
		ch := core.Change{Kind: api.Kind_KIND_CLUSTER, ID: c.Id, Action: action}
		changed, err := plan(c)
		if err == nil {
			err = checkShares(v.Cluster(), c)
		}
		if !changed {
			ch.Already = c.Meta
		}
		ch.Ops = []*api.Operation{store.Put(c, c.Meta.Version)}
		return ch, err
	})
}

// Rotations reports the progress of key rotations that some nodes have not completed. states holds
// the states of v.Nodes(), in the same order.
func Rotations(v *store.View, states []*api.NodeState) (found finding.List) {
	c := v.Cluster()
	var nodes, leaves, managers, keys int
	for i, n := range v.Nodes() {
		nodes++
		if n.LeafGeneration == c.GetIssuingGeneration() && len(n.NextKeyHash) == 0 {
			leaves++
		}
		if n.EffectiveRole() != api.Role_ROLE_MANAGER {
			continue
		}
		managers++
		if s := states[i]; s.GetLockState() == "unlocked" && s.GetDekGeneration() == c.GetDekGeneration() &&
			n.LeafDekGeneration == c.GetDekGeneration() && len(n.NextKeyHash) == 0 {
			keys++
		}
	}
	if leaves < nodes && c.GetIssuingGeneration() > 1 && !c.GetRootRotation().UnderWay() {
		found.Add(finding.LeavesRotating, leaves, nodes, c.GetIssuingGeneration())
	}
	if keys < managers && c.GetDekGeneration() > 1 {
		found.Add(finding.KeysRotating, keys, managers, c.GetDekGeneration())
	}
	return found
}

// poolWarnings returns one warning for each guarded zone about an address pool that is being added.
func poolWarnings(v *store.View, pool string) (warnings []string) {
	for _, z := range v.Zones() {
		if z.Guard != nil {
			warnings = append(warnings,
				"the nodes of the guarded zone "+z.Name+
					" refuse addresses of this pool unless an owner has run `wardenctl zone update --address-pool-add "+pool+" "+z.Name+"`")
		}
	}
	return warnings
}

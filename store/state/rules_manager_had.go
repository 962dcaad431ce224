package state

import (
	"bytes"
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

// This file remembers what managers have had, from warden.HostHistoryVersion on. A key or a secret
// that leaves the state stays on the disk of a silent manager, and with an attacker who has read it
// earlier. The state does not say which manager has applied which change. A host that was ever a
// manager therefore counts as having had everything until its removal.

// ManagerKeys returns the keys that the host of a removed node may have had, or nil for a worker.
func (v *View) ManagerKeys(t *api.Tombstone) *api.ManagerKeys {
	switch {
	case !t.GetWasManager():
		return nil
	case v.ApplyVersion() >= warden.HostHistoryVersion && t.GetManagerKeys() != nil:
		return t.GetManagerKeys()
	}
	return estimateKeys(v.Cluster(), t)
}

// rulePastKeys adds the old root to next.PastKeys when the root or the place of its key changes.
func rulePastKeys(x *tx, old, next *api.Cluster) {
	if next.GetApplyVersion() < warden.HostHistoryVersion {
		return
	}
	next.PastKeys = old.GetPastKeys()
	if old == nil {
		return
	}
	if old.GetApplyVersion() < warden.HostHistoryVersion {
		next.PastKeys = withOldRoots(nil, old, x.now)
		x.after = append(x.after, estimateEarlierRemovals)
	}
	if old.GetRootPlace() != next.GetRootPlace() || !bytes.Equal(old.GetRootCert(), next.GetRootCert()) {
		next.PastKeys = withRoot(next.PastKeys, old.GetRootCert(), old.GetRootPlace())
	}
}

// ruleManagerKeys sets next.ManagerKeys at the removal, even if nobody suspects a theft yet.
func ruleManagerKeys(x *tx, old, next *api.Tombstone) {
	if x.version() < warden.HostHistoryVersion || old != nil {
		return
	}
	next.ManagerKeys = nil
	if c := x.cluster(); next.GetWasManager() {
		roots := withRoot(c.GetPastKeys(), c.GetRootCert(), c.GetRootPlace())
		next.ManagerKeys = withUnlockKey(roots, c.GetUnlockKeyId())
	}
}

// estimateEarlierRemovals handles the managers that were removed under an older version.
func estimateEarlierRemovals(x *tx) error {
	for _, t := range slices.Collect(every[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE)) {
		if t.GetWasManager() {
			next := api.Shallow(t)
			next.ManagerKeys = estimateKeys(x.cluster(), t)
			x.mark(api.Kind_KIND_TOMBSTONE, next)
		}
	}
	return nil
}

// estimateKeys returns the keys of a manager whose removal has not recorded them.
func estimateKeys(c *api.Cluster, t *api.Tombstone) *api.ManagerKeys {
	keys := withOldRoots(nil, c, t.GetRemovedNs())
	if !rootReplacedSince(c, t.GetRemovedNs()) {
		keys = withRoot(keys, c.GetRootCert(), c.GetRootPlace())
	}
	if root := t.GetTheft().GetRootCert(); len(root) > 0 {
		keys = withRoot(keys, root, api.RootPlace_ROOT_PLACE_STATE)
	}
	if t.GetTheft() != nil {
		return withUnlockKey(keys, t.GetTheft().GetUnlockKeyId())
	}
	return withUnlockKey(keys, c.GetUnlockKeyId())
}

// rootReplacedSince reports whether a rotation after the given time has brought another root key.
func rootReplacedSince(c *api.Cluster, ns int64) bool {
	return c.GetRootRotation().GetStartedNs() > ns && len(c.GetOldRootKeys()) > 0
}

// withOldRoots adds the old roots that the cluster has trusted at the given time or later. Older
// versions have not recorded where their keys were, so each counts as a key in the state.
func withOldRoots(keys *api.ManagerKeys, c *api.Cluster, ns int64) *api.ManagerKeys {
	for _, old := range c.GetOldRoots() {
		if old.GetLeftNs() == 0 || old.GetLeftNs() > ns {
			keys = withRoot(keys, old.GetCert(), api.RootPlace_ROOT_PLACE_STATE)
		}
	}
	return keys
}

// withRoot returns keys with the root, if managers can use a key in that place. It does not change
// keys, which may be nil.
func withRoot(keys *api.ManagerKeys, root []byte, place api.RootPlace) *api.ManagerKeys {
	// A cluster trusts at most this many roots, and a replaced key never returns. The newest
	// certificates therefore cover every key that is still trusted.
	const rootsMax = warden.HandoversMax + 1
	add := func(roots [][]byte) [][]byte {
		if slices.ContainsFunc(roots, func(r []byte) bool { return bytes.Equal(r, root) }) {
			return roots
		}
		roots = append(slices.Clip(roots), root)
		return roots[max(0, len(roots)-rootsMax):]
	}
	switch place {
	case api.RootPlace_ROOT_PLACE_STATE:
		return &api.ManagerKeys{Roots: add(keys.GetRoots()), HsmRoots: keys.GetHsmRoots()}
	case api.RootPlace_ROOT_PLACE_HSM:
		return &api.ManagerKeys{Roots: keys.GetRoots(), HsmRoots: add(keys.GetHsmRoots())}
	}
	return keys
}

func withUnlockKey(keys *api.ManagerKeys, id string) *api.ManagerKeys {
	return &api.ManagerKeys{Roots: keys.GetRoots(), HsmRoots: keys.GetHsmRoots(), UnlockKeyId: id}
}

// rememberRemoved records that each present or former manager had a version, which the command has
// just removed. A version that still exists gets its exposures only after a theft; see
// exposeToManager. s or v may be nil. It costs a pass over the nodes.
func rememberRemoved(x *tx, s *api.Secret, v *api.SecretVersion) {
	if x.version() < warden.HostHistoryVersion || s == nil || v == nil {
		return
	}
	confidential := !s.GetConfig()
	managersCanRead := !s.GetGuarded()
	// A generated value with a rotation period is useless once no task has it.
	endsByItself := s.GetRotateEveryNs() != 0 && !v.GetSupplied()
	if !confidential || !managersCanRead || endsByItself {
		return
	}
	var managers []string
	for n := range every[*api.Node](x.txn, api.Kind_KIND_NODE) {
		if n.GetWasManager() {
			managers = append(managers, n.GetId())
		}
	}
	for _, node := range managers {
		e := managerExposure(node, s, v)
		if x.find(api.Kind_KIND_EXPOSURE, e.Id) == nil {
			e.FirstNs, e.LastNs = v.GetMeta().GetCreatedNs(), x.now
			foldExposures(x, e)
			forgetOldestRemoved(x, node)
			x.store(api.Kind_KIND_EXPOSURE, nil, e)
		}
	}
}

// forgetOldestRemoved makes room for another record of rememberRemoved. No quota counts these
// records, so a manager keeps only as many as a cluster can have secrets.
func forgetOldestRemoved(x *tx, nodeID string) {
	removed := slices.DeleteFunc(list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byNode, nodeID), func(e *api.Exposure) bool {
		return e.GetFirstTaskId() != ""
	})
	if len(removed) >= warden.SecretsMax {
		oldest := slices.MinFunc(removed, func(a, b *api.Exposure) int { return cmp.Compare(a.GetLastNs(), b.GetLastNs()) })
		x.remove(api.Kind_KIND_EXPOSURE, oldest)
	}
}

func managerExposure(nodeID string, s *api.Secret, v *api.SecretVersion) *api.Exposure {
	return &api.Exposure{Id: ExposureID(nodeID, s.GetId(), v.GetVersion()), NodeId: nodeID, SecretId: s.GetId(), SecretName: s.GetName(),
		Version: v.GetVersion(), Registry: s.GetLogin().GetRegistry()}
}

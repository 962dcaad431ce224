package control

import (
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// Recovery returns what leaves the manager self alone in the state of a cluster whose other managers are gone: they are removed and stay
// out, join tokens are revoked, since those managers knew them, and the cluster's record says so. gone are the managers removed. Pure.
//
// Errors: CodeNotManager where the state does not know self as a manager; CodeInvalid where there is no other.
func Recovery(v *store.View, self string, now time.Time) (ops []*api.Operation, gone []*api.Node, err error) {
	const op = "restoring the cluster from this manager alone"
	c, me := v.Cluster(), v.Node(self)
	if c == nil || me.EffectiveRole() != api.Role_ROLE_MANAGER {
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeNotManager, op, "the stored state says that this node is not a manager"), "run this on another manager")
	}
	next := api.Clone(c)
	next.ApplyVersion = max(c.ApplyVersion, warden.ApplyVersion) // the one manager there is supports it
	next.RecoveredGeneration = c.IssuingGeneration
	ops = []*api.Operation{store.Put(next, c.Meta.Version)}
	for _, n := range v.Managers() {
		if n.Id == self {
			continue
		}
		gone = append(gone, n)
		ops = append(ops, store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, LeftBehind: true}, 0), store.Delete(n))
	}
	if len(gone) == 0 {
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is already the only manager"), "start its daemon: it needs no other manager")
	}
	return append(ops, store.RevokeTokens(v, now.UnixNano(), func(*api.Token) bool { return true })...), gone, nil
}

// Missing returns the nodes that have not been heard since the cluster was recovered, by host name: until they are, a manager of before could
// still win them. Each node that is heard gets a leaf of a newer issuing CA. ready tells which have a session now. Pure.
func Missing(v *store.View, ready func(id string) bool) []*api.Node {
	since := v.Cluster().GetRecoveredGeneration()
	if since == 0 {
		return nil
	}
	missing := slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *api.Node) bool { return n.LeafGeneration > since || ready(n.Id) })
	slices.SortStableFunc(missing, func(a, b *api.Node) int { return cmp.Compare(a.Hostname, b.Hostname) })
	return missing
}

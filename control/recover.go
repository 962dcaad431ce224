package control

import (
	"cmp"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// Recovery returns the operations that make self the only manager, after the other managers have
// been lost. The operations remove those managers permanently, revoke the join tokens, which those
// managers knew, and note the recovery in the cluster's record. The first operation writes that
// record. gone lists the removed managers. Pure.
//
// Errors: CodeNotManager if self is not a manager in the state; CodeInvalid if there is no other
// manager.
func Recovery(v *store.View, self string, now time.Time) (ops []*api.Operation, gone []*api.Node, err error) {
	const op = "restoring the cluster from this manager alone"
	c, me := v.Cluster(), v.Node(self)
	if c == nil || me.EffectiveRole() != api.Role_ROLE_MANAGER {
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeNotManager, op, "the stored state says that this node is not a manager"), "run this on another manager")
	}
	next := api.Clone(c)
	// The only remaining manager supports this version.
	next.ApplyVersion = max(c.ApplyVersion, warden.ApplyVersion)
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

// Missing returns the nodes that have not connected since the cluster was recovered, sorted by host
// name. Until they connect and get a leaf from a newer issuing CA, a former manager could still
// take them over. ready reports whether a node has a session now. Pure.
func Missing(v *store.View, ready func(id string) bool) []*api.Node {
	since := v.Cluster().GetRecoveredGeneration()
	if since == 0 {
		return nil
	}
	missing := slices.DeleteFunc(slices.Clone(v.Nodes()), func(n *api.Node) bool { return n.LeafGeneration > since || ready(n.Id) })
	slices.SortStableFunc(missing, func(a, b *api.Node) int { return cmp.Compare(a.Hostname, b.Hostname) })
	return missing
}

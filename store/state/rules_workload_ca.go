package state

import (
	"bytes"
	"slices"

	"warden"
	"warden/api"
)

// ruleTrustDomain refuses a new trust domain while a service asks for an identity, or while a task
// that has an identity has not ended. A cluster without a workload CA has no SVIDs, so its domain
// may always change.
func ruleTrustDomain(x *tx, old, next *api.Cluster) error {
	if x.version() < warden.IdentityVersion || old.GetWorkloadCa() == nil || old.GetTrustDomain() == next.GetTrustDomain() {
		return nil
	}
	var users []string
	for s := range every[*api.Service](x.txn, api.Kind_KIND_SERVICE) {
		if s.GetSpec().GetTask().GetIdentity() != nil {
			users = append(users, s.GetSpec().GetName())
		}
	}
	for t := range every[*api.Task](x.txn, api.Kind_KIND_TASK) {
		if t.GetSpec().GetIdentity() != nil && !t.GetStatus().GetState().Ended() {
			users = append(users, t.GetServiceName())
		}
	}
	if len(users) == 0 {
		return nil
	}
	slices.Sort(users)
	return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the trust domain cannot change while these services or their tasks have an identity: %s", someUsers(slices.Compact(users))),
		"remove the services or their identities, and wait until their old tasks have ended")
}

// markOutdatedTasks sets the fields of the workload CA that say which tasks a change of the CA has
// left behind.
func markOutdatedTasks(x *tx, before, after *api.Cluster) {
	old, next := before.GetWorkloadCa(), after.GetWorkloadCa()
	if next == nil || after.GetApplyVersion() < warden.ReloadVersion {
		return
	}
	handled := old.GetRemovalsIndex()
	// Older managers did not set KeyKnown, so any earlier removal may have started the rotation.
	if before.GetApplyVersion() < warden.ReloadVersion {
		handled = 0
	}
	next.OutdatedBefore, next.DistrustedBefore, next.ExposedBefore = old.GetOutdatedBefore(), old.GetDistrustedBefore(), old.GetExposedBefore()
	was, is := old.GetRotation(), next.GetRotation()
	if is != nil {
		is.KeyKnown = was.GetKeyKnown() || managerRemoved(x, handled, next.GetRemovalsIndex())
	}
	newSigner := !bytes.Equal(old.GetCert(), next.GetCert())
	// Only a restore and a new trust domain bring a CA that was never announced.
	replaced := newSigner && !bytes.Equal(old.GetNextCert(), next.GetCert())
	finished := was != nil && is == nil
	switch {
	case old == nil:
	case replaced, finished && was.GetCompromised():
		next.OutdatedBefore, next.DistrustedBefore, next.ExposedBefore = next.Sequence, next.Sequence, next.Sequence
	case finished:
		next.DistrustedBefore = old.GetOutdatedBefore() // The signer has changed at that sequence.
		if was.GetKeyKnown() || was.GetSlowed() {
			next.OutdatedBefore, next.ExposedBefore = next.Sequence, next.Sequence
		}
	// After a compromise, tasks restart once at the end of the rotation, and not after each step.
	case is.GetCompromised():
	case newSigner, !bytes.Equal(old.GetNextCert(), next.GetNextCert()):
		next.OutdatedBefore = next.Sequence
	}
}

// managerRemoved reports whether a manager was removed after the raft index from, and up to the
// index to.
func managerRemoved(x *tx, from, to uint64) bool {
	if from >= to {
		return false
	}
	for t := range every[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE) {
		if index := t.GetMeta().GetIndex(); t.GetWasManager() && from < index && index <= to {
			return true
		}
	}
	return false
}

// noteIdentity sets Task.IdentityStart and Node.HadIdentity when a task with an identity is placed.
// The node's mark outlives the task, because its SVID does.
func noteIdentity(x *tx, t *api.Task) {
	if t.GetSpec().GetIdentity() == nil || x.version() < warden.IdentityVersion {
		return
	}
	if c := x.cluster(); x.version() >= warden.ReloadVersion {
		ttl := c.SVIDLifetime(x.zoneNamed(t.GetSpec().GetZone()))
		t.IdentityStart = &api.IdentityStart{Sequence: c.GetWorkloadCa().GetSequence(), TtlNs: int64(ttl)}
	}
	if node := x.node(t.GetNodeId()); !node.GetHadIdentity() {
		node = api.Clone(node)
		node.HadIdentity = true
		x.amend(api.Kind_KIND_NODE, node)
	}
}

package state

import (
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

// noteIdentity sets Node.HadIdentity when a task with an identity is placed. The mark outlives the
// task, because its SVID does.
func noteIdentity(x *tx, t *api.Task) {
	if t.GetSpec().GetIdentity() == nil || x.version() < warden.IdentityVersion {
		return
	}
	if node := x.node(t.GetNodeId()); !node.GetHadIdentity() {
		node = api.Clone(node)
		node.HadIdentity = true
		x.amend(api.Kind_KIND_NODE, node)
	}
}

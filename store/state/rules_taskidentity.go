package state

import (
	"warden"
	"warden/api"
)

// checkTaskIdentity refuses to place a task whose identity is invalid, or whose node cannot provide
// one. ruleService is not enough, because older managers store an identity unchecked.
func checkTaskIdentity(x *tx, node *api.Node, t *api.Task) error {
	if t.GetSpec().GetIdentity() == nil || x.version() < warden.IdentityVersion {
		return nil
	}
	if d := node.GetDescription(); !d.KnowsIdentities() || !d.DetachesMounts() {
		return warden.Errorf(warden.CodeNoFit, "", "node %s cannot give tasks an identity", node.GetHostname())
	}
	return t.GetSpec().CheckIdentity(t.GetServiceName())
}

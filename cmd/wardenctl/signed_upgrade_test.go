package main

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// An older node might not read the charter beyond a new task policy, so none is signed.
func TestSignedRulesWaitForOlderNodes(t *testing.T) {
	k := newDesk(t)
	const forbid, allow = "zone update --secret-env forbid pci", "zone update --ipv6 allow pci"
	node := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER))
	node.Zone, node.Description.ApplyVersion = "pci", warden.OldestVersion-1
	k.lie.Store(new(func(reply any) {
		if list, ok := reply.(*api.ListReply); ok && len(list.Objects) > 0 && list.Objects[0].GetNode() != nil {
			list.Objects = append(list.Objects, store.Wrap(node))
		}
	}))
	k.refuses(forbid, "node w1 may be too old")
	k.refuses(allow, "node w1 may be too old")
	k.signs("zone update --host-network forbid pci", "") // Every release reads this rule.
	k.lie.Store(nil)
	k.signs(forbid, "secret_env_forbidden")
	k.signs(allow, "ipv6_allowed: true")
}

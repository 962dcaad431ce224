package state

import (
	"cmp"

	"warden"
	"warden/api"
)

// HostCanHave reports whether the node's host can have the token. No record says which tokens a
// host has seen, so HostCanHave assumes the token of its join, and every token that would admit the
// host with its present role and zone. Hosts of one zone usually get their tokens from one source.
// A manager knows the key of every token and invitation.
func HostCanHave(n *api.Node, t *api.Token) bool {
	switch zone := cmp.Or(t.GetZone(), warden.DefaultZone); {
	case n.GetWasManager() || t.GetId() == n.GetTokenId():
		return true
	case t.GetOperatorId() != "" || t.GetRole() != n.GetRole():
		return false
	default:
		return t.GetRole() == api.Role_ROLE_MANAGER || zone == n.GetZone() || zone == n.GetNextZone()
	}
}

// revokeTokensOfHost revokes, at the end of the command, the tokens that the host of a compromised
// node or of a manager can have. The proposer cannot do this in full: it may lack the right to the
// token with which a moved node joined, and each use of a token would make its command conflict.
func revokeTokensOfHost(x *tx, n *api.Node, removal *api.Tombstone) {
	distrusted := removal.GetCompromised() || removal.GetWasManager()
	if x.version() < warden.HostTokensVersion || !distrusted {
		return
	}
	x.after = append(x.after, func(x *tx) error {
		revokeTokens(x, func(t *api.Token) bool { return removal.GetWasManager() || HostCanHave(n, t) })
		return nil
	})
}

// RemovedNode returns those fields of a removed node's record that its tombstone keeps.
func RemovedNode(t *api.Tombstone) *api.Node {
	return &api.Node{Id: t.GetId(), Meta: &api.Meta{CreatedNs: t.GetJoinedNs()}, Hostname: t.GetHostname(),
		Role: t.GetRole(), Zone: t.GetZone(), NextZone: t.GetNextZone(), WasManager: t.GetWasManager(), TokenId: t.GetTokenId()}
}

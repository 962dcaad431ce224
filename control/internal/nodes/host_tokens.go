package nodes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/store"
)

// This file decides what the removal of a node does and says about join tokens. A host that has a
// valid token can join again as a new node, and so gets the rotated secrets.

// hostTokens returns a test for the tokens that the node's host can have. It accepts more than
// store.HostCanHave: the tokens for the host's name, and those for the zone that the node joined.
// These may belong to other zones, so only a caller with the right to them may revoke them.
func hostTokens(v *store.View, n *api.Node) func(*api.Token) bool {
	var joined *api.Node
	if t := v.Token(n.TokenId); t != nil {
		joined = &api.Node{Role: t.Role, Zone: cmp.Or(t.Zone, warden.DefaultZone)}
	}
	return func(t *api.Token) bool {
		return store.HostCanHave(n, t) || joined != nil && store.HostCanHave(joined, t) ||
			t.Hostname != "" && strings.EqualFold(t.Hostname, n.Hostname)
	}
}

// revokeHostTokens returns the operations that revoke the tokens of the node's host. It leaves out
// the tokens that the apply revokes by itself.
func revokeHostTokens(s *core.Call, v *store.View, n *api.Node, now int64) []*api.Operation {
	has := hostTokens(v, n)
	return store.RevokeTokens(v, now, func(t *api.Token) bool {
		return has(t) && !store.HostCanHave(n, t) && s.Owns(v, t) == nil
	})
}

// RevokedAt returns the visible tokens that the command with the raft index has revoked.
func RevokedAt(v *store.View, index uint64) []*api.Token {
	return slices.DeleteFunc(slices.Clone(v.Tokens()), func(t *api.Token) bool { return t.RevokedNs == 0 || t.Meta.Index != index })
}

// validJoinTokens returns the visible tokens with which a node can join now.
func validJoinTokens(v *store.View) []*api.Token {
	return slices.DeleteFunc(v.OutstandingTokens(time.Now().UnixNano()), func(t *api.Token) bool { return t.OperatorId != "" })
}

func TokenIDs(tokens []*api.Token) (ids []string) {
	for _, t := range tokens {
		ids = append(ids, t.Id)
	}
	return ids
}

// tokensNamed bounds the warnings about the tokens that a plain removal leaves valid.
const tokensNamed = 5

// tokensLeft returns a warning for each valid token that the host of the removed node can have.
func tokensLeft(v *store.View, n *api.Node) (warnings []string) {
	has := hostTokens(v, n)
	left := slices.DeleteFunc(validJoinTokens(v), func(t *api.Token) bool { return !has(t) })
	if i := slices.Index(TokenIDs(left), n.TokenId); i > 0 {
		left[0], left[i] = left[i], left[0]
	}
	for _, t := range left[:min(len(left), tokensNamed)] {
		how := "may have"
		if t.Id == n.TokenId {
			how = "joined with"
		}
		warnings = append(warnings, fmt.Sprintf("the host of %s %s token %s, which lets it join again until %s. "+
			"If you do not trust the host, run `wardenctl swarm token revoke %s`",
			n.Hostname, how, t.Id, warden.FormatTime(time.Unix(0, t.ExpiresNs)), t.Id))
	}
	if rest := len(left) - tokensNamed; rest > 0 {
		warnings = append(warnings, fmt.Sprintf("the host of %s may have %d more valid tokens: see `wardenctl swarm token ls`", n.Hostname, rest))
	}
	return warnings
}

// reportTokens says which tokens the eviction of a compromised worker has revoked, and which stay
// valid.
func reportTokens(reply *api.RemoveNodeReply, v *store.View, e *eviction) {
	if len(e.revoked) > 0 {
		reply.Done = append(reply.Done, "revoked each join token that the host can have: "+report.Some(TokenIDs(e.revoked)))
		reply.Todo = append(reply.Todo, "give hosts that are still to join a new token from `wardenctl swarm join-token --zone "+e.node.Zone+" "+
			e.node.Role.Word()+"`, and keep that token where the removed host cannot read it")
	}
	reply.Todo = append(reply.Todo, report.Line("if you ever put one of the other valid join tokens on that host, "+
		"revoke it with `wardenctl swarm token revoke`: ", TokenIDs(validJoinTokens(v)), "")...)
}

// joiners returns the nodes which the attacker may have joined before the eviction, newest first.
func joiners(v *store.View, n *api.Node) []*api.Node {
	has := hostTokens(v, n)
	nodes := slices.DeleteFunc(slices.Clone(v.Nodes()), func(o *api.Node) bool {
		// The record of a token is deleted a day after the token ends.
		t := cmp.Or(v.Token(o.TokenId), &api.Token{Id: o.TokenId})
		return o.TokenId == "" || o.Meta.GetCreatedNs() < n.Meta.GetCreatedNs() || !has(t)
	})
	slices.SortStableFunc(nodes, func(a, b *api.Node) int { return cmp.Compare(b.Meta.GetCreatedNs(), a.Meta.GetCreatedNs()) })
	return nodes
}

// checkJoiners returns an instruction that names the joiners, or nil if there are none.
func checkJoiners(v *store.View, n *api.Node) []string {
	var names []string
	for _, o := range joiners(v, n) {
		names = append(names, fmt.Sprintf("%s (%s, from %s)", o.Hostname, o.Id, cmp.Or(o.Ip, "an unknown address")))
	}
	return report.Line("check that these nodes are yours, because the thief may have added a node with one of the host's join tokens. "+
		"If one is not yours, remove it for good with `wardenctl node rm --compromised --rotate ID`. "+
		"The newest come first: ", names, "")
}

package state

import "warden/api"

// OutstandingTokens returns the join tokens that a node can use at now, in nanoseconds since 1970.
func (v *View) OutstandingTokens(now int64) (out []*api.Token) {
	for _, t := range v.Tokens() {
		if isOutstanding(t, now) {
			out = append(out, t)
		}
	}
	return out
}

// RevocableTokens is like OutstandingTokens, but includes each used-up token that would get a use
// back if a node withdrew its join.
func (v *View) RevocableTokens(now int64) (out []*api.Token) {
	returnable := map[string]bool{}
	for _, n := range v.Whole().Nodes() {
		if mayWithdraw(n) {
			returnable[n.GetTokenId()] = true
		}
	}
	for _, t := range v.Tokens() {
		mayReturn := returnable[t.GetId()] && isInForce(t, now)
		if isOutstanding(t, now) || mayReturn {
			out = append(out, t)
		}
	}
	return out
}

// mayWithdraw reports whether the node has joined with a token and has never had a session.
func mayWithdraw(n *api.Node) bool {
	return n.GetTokenId() != "" && n.GetDescription() == nil && !n.GetWasManager()
}

// isOutstanding reports whether the token can be used at now.
func isOutstanding(t *api.Token, now int64) bool {
	hasUseLeft := t.GetUsesMax() == 0 || t.GetUses() < t.GetUsesMax()
	return isInForce(t, now) && hasUseLeft
}

// isInForce reports whether the token is neither revoked nor expired at now.
func isInForce(t *api.Token, now int64) bool {
	return t.GetRevokedNs() == 0 && t.GetExpiresNs() > now
}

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

func isOutstanding(t *api.Token, now int64) bool {
	return t.GetRevokedNs() == 0 && t.GetExpiresNs() > now && (t.GetUsesMax() == 0 || t.GetUses() < t.GetUsesMax())
}

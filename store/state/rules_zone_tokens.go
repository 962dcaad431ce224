package state

import (
	"warden"
	"warden/api"
)

// revokeTokensOfZone revokes the tokens that name the zone, because they would admit hosts to the
// next zone of that name. It runs when a zone is removed. It also runs when a zone is created, for
// the tokens that a removal under an older apply version has left valid.
func revokeTokensOfZone(x *tx, name string) {
	if x.version() >= warden.ZoneTokensVersion {
		revokeTokens(x, func(t *api.Token) bool { return t.GetZone() == name })
	}
}

// revokeTokens revokes the tokens that match and that could still be used.
func revokeTokens(x *tx, match func(*api.Token) bool) {
	for _, old := range (&View{db: x.txn}).RevocableTokens(x.now) {
		if match(old) {
			next := api.Clone(old)
			next.RevokedNs = x.now
			x.store(api.Kind_KIND_TOKEN, old, next)
		}
	}
}

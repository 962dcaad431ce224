package api

import (
	"slices"

	"warden"
)

// Bundle returns the certificates of the trust bundle in DER. The newest CA is last. w may be nil.
func (w *WorkloadCA) Bundle() [][]byte {
	all := append(slices.Clone(w.GetOldCerts()), w.GetCert(), w.GetNextCert())
	return slices.DeleteFunc(all, func(der []byte) bool { return len(der) == 0 })
}

// TokenKeys returns the public keys that verify tokens, in PKIX. The newest key is last. w may be
// nil.
func (w *WorkloadCA) TokenKeys() [][]byte {
	all := append(slices.Clone(w.GetOldTokenKeys()), w.GetTokenKey(), w.GetNextTokenKey())
	return slices.DeleteFunc(all, func(der []byte) bool { return len(der) == 0 })
}

// HasValidTokenSettings reports whether the issuer and the keys of tokens are within their bounds,
// and whether the signing CA and the next CA either both have a complete key or both have none.
// keyMax limits the bytes of each key.
func (c *Cluster) HasValidTokenSettings(keyMax int) bool {
	w := c.GetWorkloadCa()
	signs := len(w.GetTokenKey()) > 0
	announced := signs && len(w.GetNextCert()) > 0
	keys := append(w.TokenKeys(), w.GetSealedTokenKey(), w.GetSealedNextTokenKey())
	return len(c.GetIdentityIssuer()) <= warden.IssuerBytes && len(w.GetOldTokenKeys()) <= len(w.GetOldCerts()) &&
		signs == (len(w.GetSealedTokenKey()) > 0) &&
		announced == (len(w.GetNextTokenKey()) > 0) && announced == (len(w.GetSealedNextTokenKey()) > 0) &&
		!slices.ContainsFunc(keys, func(key []byte) bool { return len(key) > keyMax })
}

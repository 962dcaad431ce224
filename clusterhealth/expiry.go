package clusterhealth

import (
	"crypto/x509"
	"time"

	"warden"
	"warden/api"
)

// CAWarning is how long before a CA certificate expires the cluster is reported as unhealthy.
const CAWarning = 30 * 24 * time.Hour

// nearExpiry is the fraction of a leaf's lifetime after which a missing renewal is reported. Nodes
// normally renew at two thirds.
const nearExpiry = 0.8

// LeafWarning returns how long before the node's certificate expires a missing renewal is reported.
func LeafWarning(n *api.Node) time.Duration {
	life := time.Duration(n.GetLeafNotAfterNs()-n.GetLeafNotBeforeNs()) - warden.LeafBackdate
	return time.Duration(float64(life) * (1 - nearExpiry))
}

// NotAfter returns the end of a certificate in Unix nanoseconds, or 0 if der is no certificate.
func NotAfter(der []byte) int64 {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return 0
	}
	return warden.Nanos(c.NotAfter)
}

// Earlier returns the earlier of two expiries in Unix nanoseconds, where 0 stands for none.
func Earlier(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// TokenValid is the status of a token or an invitation that can still be used.
const TokenValid = "valid"

// TokenStatus returns TokenValid, "revoked", "expired" or "used up".
func TokenStatus(t *api.Token, now time.Time) string {
	switch {
	case t.GetRevokedNs() != 0:
		return "revoked"
	case t.GetExpiresNs() != 0 && t.GetExpiresNs() <= now.UnixNano():
		return "expired"
	case t.GetUsesMax() > 0 && t.GetUses() >= t.GetUsesMax():
		return "used up"
	}
	return TokenValid
}

// SecretWarning returns how long before its end the certificate in a secret needs attention. That
// is 14 days, unless a quarter of the certificate's time in the cluster is shorter.
func SecretWarning(v *api.SecretVersion) time.Duration {
	return max(0, min(14*24*time.Hour, time.Duration(v.GetNotAfterNs()-v.GetMeta().GetCreatedNs())/4))
}

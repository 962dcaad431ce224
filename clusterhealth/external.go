package clusterhealth

import (
	"crypto/x509"
	"iter"
	"slices"
	"time"

	"warden/api"
)

// ExternalWarning is how long before its end the certificate of an outside host needs attention.
const ExternalWarning = 7 * 24 * time.Hour

// An ExternalState says whether a host outside the cluster needs a new certificate.
type ExternalState string

// The states of an outside host's certificate, in the words of `wardenctl identity status`.
const (
	ExternalCurrent   ExternalState = "current"     // The newest CA signed the certificate.
	ExternalEndsSoon  ExternalState = "ends soon"   // Less than ExternalWarning is left.
	ExternalOldCA     ExternalState = "old CA"      // The CA is about to leave the bundle.
	ExternalUntrusted ExternalState = "not trusted" // The CA has left the bundle.
	ExternalExpired   ExternalState = "expired"
)

// Externals yields each outside host of w with the state of its certificate. w may be nil.
func Externals(w *api.WorkloadCA, now time.Time) iter.Seq2[*api.ExternalIdentity, ExternalState] {
	var issuers []string // The newest CA is last.
	for _, der := range w.Bundle() {
		if cert, err := x509.ParseCertificate(der); err == nil {
			issuers = append(issuers, string(cert.SubjectKeyId))
		}
	}
	return func(yield func(*api.ExternalIdentity, ExternalState) bool) {
		for _, e := range w.GetExternals() {
			state, left := ExternalCurrent, time.Unix(0, e.GetNotAfterNs()).Sub(now)
			switch issuer := slices.Index(issuers, string(e.GetIssuerKeyId())); {
			case left <= 0:
				state = ExternalExpired
			case issuer < 0:
				state = ExternalUntrusted
			case issuer < len(issuers)-1:
				state = ExternalOldCA
			case left < ExternalWarning:
				state = ExternalEndsSoon
			}
			if !yield(e, state) {
				return
			}
		}
	}
}

package image

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"

	"warden"
)

// A restart locks a manager with autolock, so the hint must say who can do without one.
func TestUnknownCAHint(t *testing.T) {
	err := explain(t.Context(), "127.0.0.1:5999", &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}})
	if got, want := warden.HintOf(err), "Only a daemon without root needs a restart"; !strings.Contains(got, want) {
		t.Errorf("the hint for an unknown CA = %q, want %q in it", got, want)
	}
}

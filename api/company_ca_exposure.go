package api

import (
	"fmt"
	"slices"

	"warden"
)

// Unexpired returns the CAs whose certificates are valid at the time now, the newest first. A thief
// can use only those. c may be nil.
func (c *CompanyCA) Unexpired(now int64) (valid []*CompanyIssuer) {
	for _, issuer := range slices.Backward(c.GetIssuers()) {
		if issuer.NotAfterNs >= now {
			valid = append(valid, issuer)
		}
	}
	return valid
}

// Text names the CA for people, with what the company needs to know for its revocation.
func (i *CompanyIssuer) Text() string {
	return fmt.Sprintf("the company CA with the serial %s (signed by %q, valid until %s)",
		i.GetSerial(), i.GetSignedBy(), warden.FormatNanos(i.GetNotAfterNs()))
}

// KnownTo reports whether the host of the removed node may have the CA's key. The removal of a
// manager exposes every CA and drops the request, so a CA that was exposed later has a newer key.
func (i *CompanyIssuer) KnownTo(t *Tombstone) bool {
	isExposed := i.GetExposure() != CompanyExposure_COMPANY_EXPOSURE_NONE
	return t.GetWasManager() && isExposed && i.GetExposedNs() <= t.GetRemovedNs()
}

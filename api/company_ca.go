package api

import "slices"

// Signing returns the CA that signs at the time now, in Unix nanoseconds, or nil. That CA may have
// expired. c may be nil.
func (c *CompanyCA) Signing(now int64) *CompanyIssuer {
	for _, issuer := range slices.Backward(c.GetIssuers()) {
		if issuer.Active() && issuer.SignsFromNs <= now {
			return issuer
		}
	}
	return nil
}

// Newest returns the CA that signs once all overlaps have ended, or nil. c may be nil.
func (c *CompanyCA) Newest() *CompanyIssuer {
	for _, issuer := range slices.Backward(c.GetIssuers()) {
		if issuer.Active() {
			return issuer
		}
	}
	return nil
}

// Active reports whether the record still has what the CA needs for signing. The result is the same
// for a copy of the record from which the keys were removed.
func (i *CompanyIssuer) Active() bool { return len(i.GetChain()) > 0 }

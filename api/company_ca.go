package api

import (
	"slices"
	"strings"
)

// Signing returns the CA that signs at the time now, in Unix nanoseconds, or nil. That CA may have
// expired. c may be nil.
//
// The oldest active CA signs even before its start. Its predecessor is gone, and a manager whose
// clock lags must not take the company certificates from its tasks.
func (c *CompanyCA) Signing(now int64) (signing *CompanyIssuer) {
	for _, issuer := range c.GetIssuers() {
		if issuer.Active() && (signing == nil || issuer.SignsFromNs <= now) {
			signing = issuer
		}
	}
	return signing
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

// NextStart returns the first time after now at which a CA begins to sign, or 0. Nothing is
// committed at that moment, so whoever depends on it needs a timer. c may be nil.
func (c *CompanyCA) NextStart(now int64) (next int64) {
	for _, issuer := range c.GetIssuers() {
		waits := issuer.Active() && issuer.SignsFromNs > now
		if waits && (next == 0 || issuer.SignsFromNs < next) {
			next = issuer.SignsFromNs
		}
	}
	return next
}

// Find returns c's entry for the CA that issuer describes, or nil. The serial alone does not name a
// CA, because a company may use the serial of an expired CA again. c may be nil.
func (c *CompanyCA) Find(issuer *CompanyIssuer) *CompanyIssuer {
	for _, own := range c.GetIssuers() {
		if own.GetSerial() == issuer.GetSerial() && own.GetNotAfterNs() == issuer.GetNotAfterNs() {
			return own
		}
	}
	return nil
}

// Active reports whether the record still has what the CA needs for signing. The result is the same
// for a copy of the record from which the keys were removed.
func (i *CompanyIssuer) Active() bool { return len(i.GetChain()) > 0 }

// Text describes the limits for people, such as "example.org except hr.example.org". l may be nil.
func (l *CompanyLimits) Text() string {
	text := strings.Join(l.GetDomains(), ", ")
	if len(l.GetExcludedDomains()) > 0 {
		text += " except " + strings.Join(l.ExcludedDomains, ", ")
	}
	if l.GetClientAuth() {
		text += " with client authentication"
	}
	return text
}

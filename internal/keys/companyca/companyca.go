// Package companyca changes the company CA in the cluster's record: it makes a request, installs
// the company's answer, and forgets revoked CAs. It reads no clock and does no I/O, and leaves the
// commit to its caller. After an error, the caller must discard the record.
//
// Package ca checks the certificates, package identity signs for tasks, and the store marks the
// CAs that a removed manager knows.
//
// Invariants:
//   - Each installed CA has a key of its own, which was made for its request.
//   - A CA stays in the record until it has expired or an admin says that it is revoked. A thief's
//     CA can therefore always be named by its serial.
package companyca

import (
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
)

// aroundDigits removes what programs print with a serial. The certificate dialog of Windows begins
// it with an invisible left-to-right mark.
var aroundDigits = strings.NewReplacer("serial=", "", "0x", "", ":", "", " ", "", "\u200e", "")

// Revoked forgets the CA with the serial, which the company has revoked. The serial is in
// hexadecimal, in either case, and may have colons or spaces. Errors: CodeInvalid; CodeNotFound;
// CodeInUse if the CA signs.
func Revoked(c *api.Cluster, serial string, now time.Time) error {
	digits := aroundDigits.Replace(strings.ToLower(strings.TrimSpace(serial)))
	const howToFind = "`wardenctl identity company` shows the serials"
	number, ok := new(big.Int).SetString(digits, 16)
	if !ok || number.Sign() < 0 {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%q is not a serial in hexadecimal", warden.Clip(serial)), howToFind)
	}
	i := indexOf(c.CompanyCa, serialText(number))
	if i < 0 {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "no company CA has the serial %s", warden.Clip(serialText(number))), howToFind)
	}
	revoked := c.CompanyCa.Issuers[i]
	if revoked == c.CompanyCa.Signing(now.UnixNano()) {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the CA with the serial %s still signs for tasks", revoked.Serial),
			"first replace it, beginning with `wardenctl identity company csr`. `wardenctl identity company rm` stops it without a successor")
	}
	c.CompanyCa.Issuers = slices.Delete(c.CompanyCa.Issuers, i, i+1)
	tidy(c.CompanyCa, now)
	return nil
}

// Remove drops the request and the keys of all CAs. The CAs stay listed, because copies of their
// keys may exist. It reports whether anything has changed.
func Remove(c *api.Cluster, now time.Time) (changed bool) {
	if c.CompanyCa.GetRequest() == nil && c.CompanyCa.Newest() == nil {
		return false
	}
	c.CompanyCa.Request = nil
	for _, issuer := range c.CompanyCa.Issuers {
		retire(issuer)
	}
	tidy(c.CompanyCa, now)
	return true
}

// tidy drops the keys of replaced CAs, the lists that no valid leaf needs, and the CAs that have
// expired and do not sign.
func tidy(company *api.CompanyCA, now time.Time) {
	signing := slices.Index(company.Issuers, company.Signing(now.UnixNano()))
	for _, issuer := range company.Issuers[:max(0, signing)] {
		retire(issuer)
	}
	longAgo := now.Add(-warden.IdentityTTLMax).UnixNano()
	replacedLongAgo := false
	for _, issuer := range slices.Backward(company.Issuers) {
		if replacedLongAgo {
			issuer.Crl = nil
		}
		// A restore can add a CA of which it knows only the serial and the expiry.
		hasSigned := issuer.SignsFromNs != 0
		replacedLongAgo = replacedLongAgo || (hasSigned && issuer.SignsFromNs < longAgo)
	}
	company.Issuers = slices.DeleteFunc(company.Issuers, func(issuer *api.CompanyIssuer) bool {
		return !issuer.Active() && issuer.NotAfterNs < now.UnixNano()
	})
}

// retire drops what a CA needs only for signing.
func retire(issuer *api.CompanyIssuer) {
	issuer.SealedKey, issuer.Chain, issuer.ChainNotAfterNs = nil, nil, 0
	issuer.Limits, issuer.Requested = nil, nil
}

// indexOf returns the position of the CA with the serial, or -1. company may be nil.
func indexOf(company *api.CompanyCA, serial string) int {
	return slices.IndexFunc(company.GetIssuers(), func(issuer *api.CompanyIssuer) bool { return issuer.Serial == serial })
}

// serialText spells a serial as OpenSSL does.
func serialText(serial *big.Int) string {
	if serial.Sign() == 0 {
		return "00"
	}
	return fmt.Sprintf("%X", serial.Bytes())
}

package ca

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"warden"
)

// aboveBytesMax limits the total DER size of the CAs above a root, because the cluster's record
// stores them.
const aboveBytesMax = 4 * warden.CertBytesMax

// SelfSigned reports whether the certificate is the top of its chain.
func SelfSigned(c *x509.Certificate) bool {
	return bytes.Equal(c.RawSubject, c.RawIssuer) && (len(c.AuthorityKeyId) == 0 || bytes.Equal(c.AuthorityKeyId, c.SubjectKeyId))
}

// Above returns the issuer of c, then the issuer of that CA, and so on as far as certs has them. It
// ignores the other certificates. If a CA has several certificates, Above takes the self-signed
// one, or else the one that expires last.
func Above(c *x509.Certificate, certs []*x509.Certificate) (above []*x509.Certificate) {
	rest := slices.DeleteFunc(slices.Clone(certs), c.Equal)
	slices.SortStableFunc(rest, func(a, b *x509.Certificate) int { return b.NotAfter.Compare(a.NotAfter) })
	for !SelfSigned(c) {
		issuers := slices.DeleteFunc(slices.Clone(rest), func(by *x509.Certificate) bool { return !signedBy(c, by) })
		if len(issuers) == 0 {
			break
		}
		c = issuers[max(0, slices.IndexFunc(issuers, SelfSigned))]
		above, rest = append(above, c), slices.DeleteFunc(rest, c.Equal)
	}
	return above
}

// ParseAbove parses the CAs above a root. Errors: CodeInvalid, CodeTooLarge.
func ParseAbove(ders [][]byte) ([]*x509.Certificate, error) {
	const op = "reading the CAs above the root"
	above, size := make([]*x509.Certificate, len(ders)), 0
	for i, der := range ders {
		size += len(der)
		if size > aboveBytesMax {
			return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "they have more than %d bytes", aboveBytesMax), "leave out the highest ones")
		}
		cert, err := parseCert(der)
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
		above[i] = cert
	}
	return above, nil
}

// CheckAbove returns nil if a program outside the cluster would accept the authority's leaves,
// whether it trusts the root or any CA in above. above lists the CAs above the root, lowest first.
// The check verifies a trial leaf of each role. Errors: CodeInvalid, which names the lowest CA that
// forbids the leaves; CodeExpired and CodeClock.
func (a *Authority) CheckAbove(above []*x509.Certificate, now time.Time) error {
	const op = "checking the chain of the issuing CA"
	path := slices.Concat([]*x509.Certificate{a.issuing, a.root}, above)
	needed, allowed := WeighDNSName(a.clusterID, path)
	leaves, err := a.trialLeaves(needed && allowed, now)
	if err != nil {
		return warden.Wrap(op, err)
	}
	for i := 1; i < len(path); i++ {
		if err := checkCATime(op, path[i], now); err != nil {
			return err
		}
		if !signedBy(path[i-1], path[i]) {
			return cmp.Or(ExplainPSS(path[i-1], path[i]),
				warden.Errorf(warden.CodeInvalid, op, "%q has not signed %q", nameOf(path[i]), nameOf(path[i-1])))
		}
		for _, leaf := range leaves {
			if err := verifyUnder(leaf, path[:i], path[i], now, true); err != nil {
				return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q forbids the certificates of this cluster: %w", nameOf(path[i]), err), a.howToAllow(err))
			}
		}
	}
	return nil
}

// howToAllow returns a hint for the operator after a trial leaf has failed verification with err.
func (a *Authority) howToAllow(err error) string {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.TooManyIntermediates {
		return "the issuing CA of the cluster adds one CA to the path: use a CA higher up in the chain, or one with a longer path length above it"
	}
	return "use a CA whose chain allows client authentication, the URI domain " + a.clusterID + " and the directory name O=" + a.clusterID
}

// trialLeaves issues a leaf of each role for a throwaway key.
func (a *Authority) trialLeaves(dnsName bool, now time.Time) (leaves []*x509.Certificate, err error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	for _, role := range []string{RoleManager, RoleWorker} {
		der, err := a.IssueFor(key, Request{NodeID: warden.NewID(), Role: role, Zone: warden.DefaultZone, TTL: warden.LeafTTLDefault, DNSName: dnsName}, now)
		if err != nil {
			return nil, err
		}
		leaf, err := parseCert(der)
		if err != nil {
			return nil, err
		}
		leaves = append(leaves, leaf)
	}
	return leaves, nil
}

package ca

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"

	"warden"
)

// Under a root that Warden did not create, the issuing CA permits only DNS names below "invalid".
// If a server certificate has no DNS name, GnuTLS treats its common name as one, and so it refuses
// a leaf whose common name is a node ID. No constraint can permit all node IDs and still exclude
// the organisation's hosts. The leaf therefore gets a DNS name that the constraint permits.

// reservedDomain is a top-level domain that is guaranteed not to exist (RFC 6761 §6.4).
const reservedDomain = "invalid"

func dnsName(clusterID, nodeID string) string {
	return nodeID + "." + clusterID + "." + reservedDomain
}

// WeighDNSName reports whether leaves below the CAs of one path need a DNS name (Request.DNSName),
// and whether they may have it. The name is needed if GnuTLS refuses leaves without it, and allowed
// if the constraints of all CAs permit it.
func WeighDNSName(clusterID string, cas []*x509.Certificate) (needed, allowed bool) {
	covers := func(constraint string) bool {
		domain := strings.ToLower(strings.TrimPrefix(constraint, "."))
		return domain == "" || domain == reservedDomain || domain == clusterID+"."+reservedDomain
	}
	allowed = true
	for _, c := range cas {
		permitted, excluded := c.PermittedDNSDomains, c.ExcludedDNSDomains
		permitsOnlySome := len(permitted) > 0
		excludesAll := slices.Contains(excluded, "")
		if permitsOnlySome || excludesAll {
			needed = true
		}
		permitsName := !permitsOnlySome || slices.ContainsFunc(permitted, covers)
		excludesName := slices.ContainsFunc(excluded, covers)
		if !permitsName || excludesName {
			allowed = false
		}
	}
	return needed, allowed
}

// WithoutDNSName returns a second leaf for the key, identity and validity of a leaf that this
// authority has issued. The second leaf has no DNS name, so nodes of all versions accept it.
// Errors: CodeInvalid if the leaf is not from this authority. Cost: one signature, two checks.
func (a *Authority) WithoutDNSName(leaf *x509.Certificate) ([]byte, error) {
	const op = "issuing a leaf without its DNS name"
	if _, err := profile(leaf); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if !signedBy(leaf, a.issuing) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "another issuing CA has signed the leaf")
	}
	plain := *leaf
	plain.SerialNumber, plain.DNSNames = newSerial(), nil
	plain.ExtraExtensions = slices.DeleteFunc(slices.Clone(leaf.Extensions), func(e pkix.Extension) bool { return !e.Id.Equal(ZoneOID) })
	der, err := x509.CreateCertificate(rand.Reader, &plain, a.issuing, leaf.PublicKey, a.key)
	return der, warden.Recode(warden.CodeInternal, op, err)
}

package ca

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"time"

	"warden"
)

// A company CA is signed by a CA of the company, and gives tasks a second certificate for the
// company's own clients. Those leaves have only DNS names: a bare service name or a SPIFFE ID would
// violate the CA's name constraints, or make some clients refuse them.

// commonNameMax is the size of the longest common name (RFC 5280, appendix A).
const commonNameMax = 64

// CompanyLimits says what a company CA may certify. The domains are in lower case.
type CompanyLimits struct {
	Domains, Excluded []string
	ClientAuth        bool
}

func (l CompanyLimits) usages() []x509.ExtKeyUsage {
	if l.ClientAuth {
		return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

// CompanyCSR returns the DER of a CSR for a company CA. It asks for path length 0, the usages of
// the limits, and critical name constraints that permit the domains and no other name.
func CompanyCSR(clusterID string, key crypto.Signer, limits CompanyLimits, now time.Time) ([]byte, error) {
	const op = "creating the CSR of the company CA"
	// A CSR has no lifetime.
	t, err := caTemplate("Warden company CA", clusterID, key.Public(), now, 0)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	constrain(t, reservedDomain)
	t.PermittedDNSDomains = limits.Domains
	t.MaxPathLenZero = true
	t.ExtKeyUsage = limits.usages()
	return requestLike(op, t, key)
}

// CompanyAuthority is a company CA with its key. Safe for concurrent use.
type CompanyAuthority struct {
	Cert     *x509.Certificate
	Key      crypto.Signer
	Limits   CompanyLimits // what the whole chain allows
	NotAfter time.Time     // the earliest expiry in the chain
}

// Issue returns a leaf for the key pub. The caller has checked the DNS names, of which there must
// be at least one. The leaf is valid from warden.LeafBackdate before now until ttl after now, but
// never longer than the chain.
//
// An expired chain thus gives expired leaves. A program whose settings name the leaf can then still
// start, and can still load its new SVIDs.
func (a *CompanyAuthority) Issue(pub crypto.PublicKey, names []string, now time.Time, ttl time.Duration) ([]byte, error) {
	const op = "issuing a company certificate"
	hash, err := spkiHash(pub)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	now = now.UTC().Truncate(time.Second)
	t := &x509.Certificate{
		SerialNumber: newSerial(), SubjectKeyId: hash[:20], DNSNames: names, BasicConstraintsValid: true,
		NotBefore: earlier(now, a.NotAfter).Add(-warden.LeafBackdate), NotAfter: earlier(now.Add(ttl), a.NotAfter),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: a.Limits.usages(),
	}
	if len(names[0]) <= commonNameMax {
		t.Subject = pkix.Name{CommonName: names[0]}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, a.Cert, pub, a.Key)
	return der, signingFailed(op, err)
}

// CRL returns the CA's revocation list in DER. No single leaf is ever revoked, so the list is empty
// and is valid for as long as the CA. Clients that check revocation refuse a leaf without it.
func (a *CompanyAuthority) CRL(now time.Time) ([]byte, error) {
	now = now.Truncate(time.Second)
	return signCRL(a.Cert.Raw, a.Key, nil, now, now.Add(-warden.LeafBackdate), a.Cert.NotAfter.Sub(now))
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

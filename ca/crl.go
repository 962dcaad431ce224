package ca

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"math/big"
	"time"

	"warden"
)

// Revoked is a certificate that its issuer no longer vouches for.
type Revoked struct {
	Serial []byte
	At     time.Time
}

// NewCRL signs a CA's revocation list and returns its DER. The list is valid for CRLTTL. Its number
// is derived from the time, so later lists have higher numbers. Errors: CodeInvalid;
// CodeUnsupported if the CA may not sign revocation lists.
func NewCRL(issuerDER []byte, key crypto.Signer, revoked []Revoked, now time.Time) ([]byte, error) {
	return signCRL(issuerDER, key, revoked, now, now, warden.CRLTTL)
}

// storedCRLTTL is the lifetime of a list whose signing key is rarely available. It is long, because
// programs that check the list refuse all nodes once the list has expired. This does not delay
// revocations, because each new issuing CA comes with a new list.
const storedCRLTTL = 365 * 24 * time.Hour

// NewStoredCRL is like NewCRL, but for a list that the cluster stores because it cannot sign
// another one. The list is valid for a year, and is backdated like a leaf.
func NewStoredCRL(rootDER []byte, key crypto.Signer, revoked []Revoked, now time.Time) ([]byte, error) {
	return signCRL(rootDER, key, revoked, now, now.Add(-warden.LeafBackdate), storedCRLTTL)
}

func signCRL(issuerDER []byte, key crypto.Signer, revoked []Revoked, now, from time.Time, ttl time.Duration) ([]byte, error) {
	const op = "signing a revocation list"
	issuer, err := parseCert(issuerDER)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if issuer.KeyUsage&x509.KeyUsageCRLSign == 0 || len(issuer.SubjectKeyId) == 0 {
		return nil, warden.Errorf(warden.CodeUnsupported, op, "the certificate %q lacks keyUsage cRLSign or a subjectKeyIdentifier", nameOf(issuer))
	}
	list := &x509.RevocationList{
		Number: big.NewInt(now.UnixMilli()), ThisUpdate: from.UTC().Truncate(time.Second), NextUpdate: now.UTC().Truncate(time.Second).Add(ttl),
		RevokedCertificateEntries: make([]x509.RevocationListEntry, len(revoked)),
	}
	for i, r := range revoked {
		list.RevokedCertificateEntries[i] = x509.RevocationListEntry{SerialNumber: new(big.Int).SetBytes(r.Serial), RevocationTime: r.At.UTC().Truncate(time.Second)}
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, issuer, signer{key, issuer.PublicKey})
	return der, signingFailed(op, err)
}

// CRL signs the revocation list of the authority's issuing CA. See NewCRL.
func (a *Authority) CRL(revoked []Revoked, now time.Time) ([]byte, error) {
	return NewCRL(a.issuing.Raw, a.key, revoked, now)
}

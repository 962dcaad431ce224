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

// NewCRL returns the revocation list of a CA in DER, good for CRLTTL. Each list has a higher number than those that the CA signed earlier, by the clock. Errors:
// CodeInvalid; CodeUnsupported for a CA that may sign none.
func NewCRL(issuerDER []byte, key crypto.Signer, revoked []Revoked, now time.Time) ([]byte, error) {
	const op = "signing a revocation list"
	issuer, err := parseCert(issuerDER)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if issuer.KeyUsage&x509.KeyUsageCRLSign == 0 || len(issuer.SubjectKeyId) == 0 {
		return nil, warden.Errorf(warden.CodeUnsupported, op, "the certificate %q lacks keyUsage cRLSign or a subjectKeyIdentifier", nameOf(issuer))
	}
	list := &x509.RevocationList{
		Number: big.NewInt(now.UnixMilli()), ThisUpdate: now.UTC().Truncate(time.Second), NextUpdate: now.UTC().Truncate(time.Second).Add(warden.CRLTTL),
		RevokedCertificateEntries: make([]x509.RevocationListEntry, len(revoked)),
	}
	for i, r := range revoked {
		list.RevokedCertificateEntries[i] = x509.RevocationListEntry{SerialNumber: new(big.Int).SetBytes(r.Serial), RevocationTime: r.At.UTC().Truncate(time.Second)}
	}
	der, err := x509.CreateRevocationList(rand.Reader, list, issuer, signer{key, issuer.PublicKey})
	return der, signingFailed(op, err)
}

// CRL is NewCRL of the issuing CA.
func (a *Authority) CRL(revoked []Revoked, now time.Time) ([]byte, error) {
	return NewCRL(a.issuing.Raw, a.key, revoked, now)
}

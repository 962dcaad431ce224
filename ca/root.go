package ca

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"time"

	"warden"
)

// The allowed sizes of a root's RSA key. crypto/tls refuses a chain with a larger key.
const (
	rsaBitsMin = 2048
	rsaBitsMax = 8192
)

// NewRoot creates a self-signed root for the cluster, and its key. The root is valid for CATTL.
func NewRoot(clusterID string, now time.Time) (certDER []byte, key crypto.Signer, err error) {
	key, err = NewKey()
	if err != nil {
		return nil, nil, err
	}
	certDER, err = SignRoot(clusterID, key, now)
	return certDER, key, err
}

// SignRoot is like NewRoot, but uses an existing key. Errors: CodeInvalid; the errors of key.Sign.
func SignRoot(clusterID string, key crypto.Signer, now time.Time) ([]byte, error) {
	const op = "creating the root CA"
	if !warden.ValidID(clusterID) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the cluster ID is malformed")
	}
	if err := checkRootKey(key.Public()); err != nil {
		return nil, warden.Wrap(op, err)
	}
	t, err := caTemplate("Warden root CA", clusterID, key.Public(), now, warden.CATTL)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	t.MaxPathLen = 1
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return der, signingFailed(op, err)
}

// signingFailed wraps an error from signing. It keeps the code that the signer gave the error, and
// otherwise uses CodeInvalid.
func signingFailed(op string, err error) error {
	if _, ok := errors.AsType[*warden.Error](err); ok {
		return warden.Wrap(op, err)
	}
	return warden.Recode(warden.CodeInvalid, op, err)
}

// ParseRoot parses a certificate and checks that it can serve as a cluster's root at the time now.
// It need not be self-signed. Errors: CodeInvalid, CodeTooLarge, CodeExpired, CodeClock.
func ParseRoot(der []byte, now time.Time) (*x509.Certificate, error) {
	const op = "checking the root certificate"
	root, err := parseCert(der)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	// A certificate without the extension keyUsage may be used for anything.
	usageAllowsSigning := root.KeyUsage == 0 || root.KeyUsage&x509.KeyUsageCertSign != 0
	switch {
	case !isCA(root) || !usageAllowsSigning:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q may not sign certificates", nameOf(root)), "it needs basicConstraints CA:TRUE and keyUsage keyCertSign")
	case root.MaxPathLen == 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q has path length 0, so it may not sign an issuing CA", nameOf(root)), "use a CA with path length 1 or more")
	}
	if err := cmp.Or(refusePSSKey(root.RawSubjectPublicKeyInfo), checkRootKey(root.PublicKey)); err != nil {
		return nil, warden.Wrap(op, err)
	}
	return root, checkCATime(op, root, now)
}

// checkCATime is like checkTime, but its hint suits a certificate that an operator has supplied.
func checkCATime(op string, c *x509.Certificate, now time.Time) error {
	if err := checkTime(op, c, now, 0); err != nil {
		return warden.Hint(err, "check the clock of this host; if it is right, use a certificate that is valid today")
	}
	return nil
}

func checkRootKey(pub crypto.PublicKey) error {
	const hint = "use RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"
	switch k := pub.(type) {
	case *rsa.PublicKey:
		if n := k.N.BitLen(); n < rsaBitsMin || n > rsaBitsMax {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "an RSA key of %d bits is not allowed", n), hint)
		}
	case *ecdsa.PublicKey:
		if p := k.Params(); p.BitSize < 256 {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the curve %s is not allowed", p.Name), hint)
		}
	case ed25519.PublicKey:
		return nil // Ed25519 has only one size.
	default:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "this type of key is not allowed"), hint)
	}
	return nil
}

// ParseRootKey is like ParseKey, but accepts all key types that a root may have.
func ParseRootKey(der []byte) (crypto.Signer, error) { return parseKey(der, checkRootKey) }

// ClusterOf returns the cluster ID in the subject of a CA that Warden made. Errors: CodeInvalid.
func ClusterOf(c *x509.Certificate) (string, error) {
	namesCluster := len(c.Subject.Organization) == 1 && warden.ValidID(c.Subject.Organization[0])
	if !isCA(c) || !namesCluster {
		return "", warden.Errorf(warden.CodeInvalid, "reading CA certificate", "it is not a Warden CA")
	}
	return c.Subject.Organization[0], nil
}

// isCA reports whether the certificate has the extension basicConstraints with CA:TRUE.
func isCA(c *x509.Certificate) bool { return c.IsCA && c.BasicConstraintsValid }

// nameOf returns the certificate's name for use in messages.
func nameOf(c *x509.Certificate) string {
	if c.Subject.CommonName == "" {
		return warden.Clip(c.Subject.String())
	}
	return warden.Clip(c.Subject.CommonName)
}

func caTemplate(name, clusterID string, pub crypto.PublicKey, now time.Time, ttl time.Duration) (*x509.Certificate, error) {
	hash, err := spkiHash(pub)
	if err != nil {
		return nil, err
	}
	now = now.UTC().Truncate(time.Second)
	return &x509.Certificate{
		SerialNumber: newSerial(),
		Subject: pkix.Name{
			CommonName:   name,
			Organization: []string{clusterID},
			SerialNumber: hex.EncodeToString(hash[:8]), // gives each key a distinct subject
		},
		NotBefore:             now.Add(-warden.LeafBackdate),
		NotAfter:              now.Add(ttl),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		SubjectKeyId:          hash[:20],
	}, nil
}

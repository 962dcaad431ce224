// Package companytest plays a company that has a root and an issuing CA, and that signs the
// requests for company CAs.
package companytest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"testing"
	"time"
)

// Company is a company's PKI.
type Company struct {
	Root, Issuing       *x509.Certificate
	RootKey, IssuingKey crypto.Signer
}

// New returns a company whose CAs are valid from a day before now, for ten years. Each function of
// change may alter the templates of the two CAs.
func New(t testing.TB, now time.Time, change ...func(root, issuing *x509.Certificate)) *Company {
	t.Helper()
	template := func(name string) *x509.Certificate {
		return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(10, 0, 0),
			IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	}
	root, issuing := template("Example Root CA"), template("Example Issuing CA")
	for _, f := range change {
		f(root, issuing)
	}
	c := &Company{RootKey: newKey(t), IssuingKey: newKey(t)}
	c.Root = create(t, root, root, c.RootKey.Public(), c.RootKey)
	c.Issuing = create(t, issuing, c.Root, c.IssuingKey.Public(), c.RootKey)
	return c
}

// Sign lets the issuing CA sign a CSR with the extensions that it asks for, valid from now for ttl.
// It returns the new CA, the issuing CA and the root, in DER. Each function of change may alter the
// template of the new CA.
func (c *Company) Sign(t testing.TB, csrDER []byte, now time.Time, ttl time.Duration, change ...func(*x509.Certificate)) [][]byte {
	t.Helper()
	csr, err := x509.ParseCertificateRequest(csrDER)
	if err != nil {
		t.Fatal(err)
	}
	// crypto/x509 parses the extensions only in a certificate, so a first one serves as the
	// template.
	first := &x509.Certificate{Subject: csr.Subject, NotBefore: now, NotAfter: now.Add(ttl), ExtraExtensions: csr.Extensions}
	template := create(t, first, c.Issuing, csr.PublicKey, c.IssuingKey)
	template.RawSubject = nil
	for _, f := range change {
		f(template)
	}
	return [][]byte{create(t, template, c.Issuing, csr.PublicKey, c.IssuingKey).Raw, c.Issuing.Raw, c.Root.Raw}
}

// PEM returns the certificates in PEM.
func PEM(ders ...[]byte) (text []byte) {
	for _, der := range ders {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

func newKey(t testing.TB) crypto.Signer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func create(t testing.TB, template, parent *x509.Certificate, pub crypto.PublicKey, key crypto.Signer) *x509.Certificate {
	t.Helper()
	der, err := x509.CreateCertificate(rand.Reader, template, parent, pub, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

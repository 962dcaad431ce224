package companytest

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// SignWithOpenSSL lets the issuing CA sign a CSR in PEM as the manual says, for a year. It returns
// the new CA.
func (c *Company) SignWithOpenSSL(t testing.TB, csr []byte) *x509.Certificate {
	t.Helper()
	issuing := filepath.Join(t.TempDir(), "issuing.pem")
	if err := os.WriteFile(issuing, append(PEM(c.Issuing.Raw), KeyPEM(t, c.IssuingKey)...), 0o600); err != nil {
		t.Fatal(err)
	}
	var stderr strings.Builder
	cmd := exec.Command("openssl", "x509", "-req", "-copy_extensions", "copy", "-days", "365", "-CA", issuing, "-outform", "DER")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(csr), &stderr
	der, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// Lists returns the revocation lists of the root and of the issuing CA, in PEM. The second list has
// the revoked CAs.
func (c *Company) Lists(t testing.TB, revoked ...*x509.Certificate) []byte {
	t.Helper()
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: c.Root.NotBefore, NextUpdate: c.Root.NotAfter}
	sign := func(by *x509.Certificate, key crypto.Signer) []byte {
		der, err := x509.CreateRevocationList(rand.Reader, list, by, key)
		if err != nil {
			t.Fatal(err)
		}
		return ListPEM(der)
	}
	ofRoot := sign(c.Root, c.RootKey)
	for _, cert := range revoked {
		entry := x509.RevocationListEntry{SerialNumber: cert.SerialNumber, RevocationTime: list.ThisUpdate}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	return append(ofRoot, sign(c.Issuing, c.IssuingKey)...)
}

// ListPEM returns a revocation list in PEM.
func ListPEM(der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}) }

// KeyPEM returns a private key in PEM.
func KeyPEM(t testing.TB, key crypto.PrivateKey) []byte {
	t.Helper()
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

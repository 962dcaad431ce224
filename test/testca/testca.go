// Package testca stands in for a user's own CA, which signs for Docker's port and its clients.
package testca

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"warden/ca"
)

// Holder is a certificate with its key. It can sign other certificates.
type Holder struct {
	t    testing.TB
	Cert *x509.Certificate
	Key  crypto.Signer
}

// New returns a root.
func New(t testing.TB, name string) Holder { return Holder{t: t}.Issue(name, CA) }

// CA makes a template that of a CA.
func CA(c *x509.Certificate) {
	c.IsCA, c.BasicConstraintsValid, c.KeyUsage, c.ExtKeyUsage = true, true, x509.KeyUsageCertSign, nil
}

// Server makes a template that of a server at the IP address.
func Server(ip string) func(*x509.Certificate) {
	return func(c *x509.Certificate) {
		c.ExtKeyUsage, c.IPAddresses = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, []net.IP{net.ParseIP(ip)}
	}
}

// Issue returns a client's certificate for "CN=name,O=Acme", after the changes of its template.
func (h Holder) Issue(name string, changes ...func(*x509.Certificate)) Holder {
	h.t.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name, Organization: []string{"Acme"}}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
	}
	for _, change := range changes {
		change(template)
	}
	key, err := ca.NewKey()
	h.check(err)
	if h.Cert == nil {
		h.Cert, h.Key = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, h.Cert, key.Public(), h.Key)
	h.check(err)
	cert, err := x509.ParseCertificate(der)
	h.check(err)
	return Holder{h.t, cert, key}
}

// TLS returns the certificate and its key for a handshake.
func (h Holder) TLS() *tls.Certificate {
	return &tls.Certificate{Certificate: [][]byte{h.Cert.Raw}, PrivateKey: h.Key}
}

// CertPEM returns the certificate as a file.
func (h Holder) CertPEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: h.Cert.Raw})
}

// KeyPEM returns the key as a file.
func (h Holder) KeyPEM() []byte {
	der, err := ca.MarshalKey(h.Key)
	h.check(err)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// Folder returns a new folder with cert.pem, key.pem and, from root, ca.pem.
func (h Holder) Folder(root Holder) string {
	dir := h.t.TempDir()
	for name, data := range map[string][]byte{"cert.pem": h.CertPEM(), "key.pem": h.KeyPEM(), "ca.pem": root.CertPEM()} {
		Replace(h.t, filepath.Join(dir, name), data)
	}
	return dir
}

// Replace writes a file as a tool for renewals does, by renaming a new file.
func Replace(t testing.TB, path string, data []byte) {
	t.Helper()
	h := Holder{t: t}
	h.check(os.WriteFile(path+".new", data, 0o600))
	h.check(os.Rename(path+".new", path))
}

func (h Holder) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

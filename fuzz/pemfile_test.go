package fuzz_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"testing"

	"github.com/youmark/pkcs8"

	"warden"
	"warden/ca/pemfile"
)

// FuzzPEMFile: a file gives a result or an error with a code and a hint, stays unchanged, and
// causes one prompt at most.
func FuzzPEMFile(f *testing.F) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		f.Fatal(err)
	}
	der := func(der []byte, err error) []byte {
		if err != nil {
			f.Fatal(err)
		}
		return der
	}
	passphrase := []byte("passphrase")
	encrypted := func(kdf pkcs8.KDFOpts) []byte {
		return der(pkcs8.MarshalPrivateKey(key, passphrase, &pkcs8.Opts{Cipher: pkcs8.AES128CBC, KDFOpts: kdf}))
	}
	for _, b := range []*pem.Block{
		{Type: "CERTIFICATE", Bytes: der(x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key))},
		{Type: "CERTIFICATE REQUEST", Bytes: der(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))},
		{Type: "PRIVATE KEY", Bytes: der(x509.MarshalPKCS8PrivateKey(key))},
		{Type: "EC PRIVATE KEY", Bytes: der(x509.MarshalECPrivateKey(key))},
		{Type: "RSA PRIVATE KEY", Bytes: make([]byte, 16), Headers: map[string]string{"Proc-Type": "4,ENCRYPTED", "DEK-Info": "DES-EDE3-CBC,0011223344556677"}},
		{Type: "ENCRYPTED PRIVATE KEY", Bytes: encrypted(pkcs8.PBKDF2Opts{SaltSize: 8, IterationCount: 1, HMACHash: crypto.SHA256})},
		{Type: "ENCRYPTED PRIVATE KEY", Bytes: encrypted(pkcs8.ScryptOpts{SaltSize: 8, CostParameter: 2, BlockSize: 1, ParallelizationParameter: 1})},
	} {
		text := pem.EncodeToMemory(b)
		f.Add(b.Bytes)
		f.Add(text)
		f.Add(slices.Concat([]byte("\ufeff"), text, bytes.ReplaceAll(text, []byte("\n"), []byte("\r\x00\n\x00 "))))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		before, prompts := bytes.Clone(data), 0
		check := func(call string, found bool, err error) {
			if found == (err != nil) || err != nil && (warden.CodeOf(err) == warden.CodeInternal || warden.HintOf(err) == "") {
				t.Fatalf("%s = %v, %v, want a result or an error with a code and a hint", call, found, err)
			}
		}
		certs, err := pemfile.Certificates(data)
		check("Certificates", len(certs) > 0, err)
		for i, cert := range certs {
			if slices.ContainsFunc(certs[:i], cert.Equal) {
				t.Fatalf("certificate %d is a duplicate", i)
			}
		}
		csr, err := pemfile.Request(data)
		check("Request", csr != nil, err)
		key, err := pemfile.Key(data, func() ([]byte, error) { prompts++; return passphrase, nil })
		check("Key", key != nil, err)
		if prompts > 1 || !bytes.Equal(before, data) {
			t.Fatalf("%d prompts, input unchanged = %v", prompts, bytes.Equal(before, data))
		}
	})
}

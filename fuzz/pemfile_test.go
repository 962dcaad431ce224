package fuzz_test

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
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
	cert := der(x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key))
	// bundle returns the certificate in PKCS #7. value encodes a tag with its content.
	bundle := func(value func(tag byte, content ...[]byte) []byte) []byte {
		const signedData = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02"
		content := value(0x30, []byte{2, 1, 1}, value(0x31), value(0x30), value(0xa0, cert), value(0x31))
		return value(0x30, []byte(signedData), value(0xa0, content))
	}
	definite := func(tag byte, content ...[]byte) []byte {
		body := slices.Concat(content...)
		return slices.Concat([]byte{tag, 0x82, byte(len(body) >> 8), byte(len(body))}, body)
	}
	indefinite := func(tag byte, content ...[]byte) []byte {
		return slices.Concat([]byte{tag, 0x80}, slices.Concat(content...), []byte{0, 0})
	}
	f.Add(base64.StdEncoding.AppendEncode(nil, bundle(definite)))
	f.Add(bytes.Repeat([]byte{0x30, 0x80}, 100))
	for _, b := range []*pem.Block{
		{Type: "CERTIFICATE", Bytes: cert},
		{Type: "CERTIFICATE", Bytes: bundle(definite)},
		{Type: "PKCS7", Bytes: bundle(indefinite)},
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

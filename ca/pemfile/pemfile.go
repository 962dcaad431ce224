// Package pemfile reads the certificate and key files that operators bring, and writes the file of
// an offline root.
//
// A file may be PEM, however an editor or a shell has saved it, or DER, or DER in base64.
// Certificates may also be in a PKCS #7 bundle. A damaged block of the wanted kind is an error and
// is never skipped. No error quotes a key. The caller checks signatures, key sizes, and whether a
// key belongs to a certificate.
package pemfile

import (
	"crypto/x509"
	"encoding/asn1"
	"slices"

	"warden"
)

// BytesMax is the size of the largest file that is read.
const BytesMax = 1 << 20

// Certificates returns the certificates of a file in order, without duplicates. It fails if there
// is none, and ignores other blocks. Errors: CodeInvalid, CodeTooLarge. The caller adds the name of
// the file.
func Certificates(data []byte) ([]*x509.Certificate, error) {
	blocks, err := findCertificates(data)
	if err != nil {
		return nil, err
	}
	var certs []*x509.Certificate
	for _, b := range blocks {
		if b.label == "TRUSTED CERTIFICATE" { // OpenSSL's trust settings follow the certificate
			var first asn1.RawValue
			if _, err := asn1.Unmarshal(b.der, &first); err == nil {
				b.der = first.FullBytes
			}
		}
		cert, err := x509.ParseCertificate(b.der)
		if err != nil {
			if k := kinds[labelOf(b.der)]; k != "" && k != certificate {
				return nil, wrongKind(k, certificate)
			}
			return nil, fail(warden.CodeInvalid, hintCopy, "%s is damaged or breaks the rules of X.509 (%w)", b, err)
		}
		if !slices.ContainsFunc(certs, cert.Equal) {
			certs = append(certs, cert)
		}
	}
	return certs, nil
}

// findCertificates returns one block for each certificate of a file, also for those in bundles.
func findCertificates(data []byte) (certs []block, err error) {
	blocks, err := find(data, certificate)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		inside := []block{b}
		// The web pages of Microsoft's CA give a bundle the label of a certificate.
		if kinds[b.label] == pkcs7 || isBundle(b.der) {
			inside, err = unbundle(b)
			if err != nil {
				return nil, err
			}
		}
		certs = append(certs, inside...)
	}
	return certs, nil
}

// Request returns the only certificate signing request of a file, and ignores other blocks. Errors:
// CodeInvalid, CodeTooLarge. The caller adds the name of the file.
func Request(data []byte) (*x509.CertificateRequest, error) {
	blocks, err := find(data, request)
	if err != nil {
		return nil, err
	}
	b := blocks[0]
	if slices.ContainsFunc(blocks, func(other block) bool { return !slices.Equal(other.der, b.der) }) {
		return nil, fail(warden.CodeInvalid, "name a file with only one", "the file contains %d certificate signing requests", len(blocks))
	}
	csr, err := x509.ParseCertificateRequest(b.der)
	if err != nil {
		return nil, fail(warden.CodeInvalid, "make a new request, for example with a P-256 key", "%s is damaged, or its type of key is not supported", b)
	}
	return csr, nil
}

const hintCopy = "copy the whole file again from its source"

func fail(code warden.Code, hint, format string, args ...any) error {
	return warden.Hint(warden.Errorf(code, "", format, args...), hint)
}

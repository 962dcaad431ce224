package ca

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"

	"warden"
)

// CSR is a certificate signing request with a verified signature. Only ParseCSR creates one. It
// holds no names, because only the public key of a request is used (I1).
type CSR struct {
	Public  crypto.PublicKey
	KeyHash [32]byte // SHA-256 of the SubjectPublicKeyInfo, DER
	proven  bool     // set by ParseCSR; Vet refuses a CSR without it
}

// NewCSR returns the DER of a certificate signing request for the key, with an empty subject.
// ParseCSR is its inverse.
func NewCSR(key crypto.Signer) ([]byte, error) {
	const op = "creating a CSR"
	if err := checkPublic(key.Public()); err != nil {
		return nil, warden.Wrap(op, err)
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInternal, op, "%w", err)
	}
	return der, nil
}

// ParseCSR parses and verifies a DER request of at most CSRBytesMax bytes without trailing data.
// The request must have a canonically encoded P-256, P-384 or Ed25519 key, and be signed by that
// key. Its subject, SANs, extensions and attributes are ignored.
//
// Cost: one signature check, after the size and the key type have been checked. Errors:
// CodeTooLarge; CodeInvalid; CodeUnauthentic for an invalid signature.
func ParseCSR(der []byte) (*CSR, error) {
	const op = "parsing CSR"
	req, err := parseRequest(der)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	hash, err := canonicalKey(req.PublicKey, req.RawSubjectPublicKeyInfo)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	switch req.SignatureAlgorithm {
	case x509.ECDSAWithSHA256, x509.ECDSAWithSHA384, x509.ECDSAWithSHA512, x509.PureEd25519:
	default:
		return nil, warden.Errorf(warden.CodeInvalid, op, "signature algorithm %v is not allowed", req.SignatureAlgorithm)
	}
	if err := req.CheckSignature(); err != nil {
		return nil, warden.Errorf(warden.CodeUnauthentic, op, "the signature is not valid")
	}
	return &CSR{Public: req.PublicKey, KeyHash: hash, proven: true}, nil
}

// parseRequest parses a DER request, and checks neither its key nor its signature.
func parseRequest(der []byte) (*x509.CertificateRequest, error) {
	if len(der) > warden.CSRBytesMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "%d bytes; the limit is %d", len(der), warden.CSRBytesMax)
	}
	req, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "", "%w", err)
	}
	if len(req.Raw) != len(der) {
		return nil, warden.Errorf(warden.CodeInvalid, "", "trailing bytes")
	}
	return req, nil
}

package ca

import (
	"crypto"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"strconv"

	"warden"
)

// This file handles the forms of RSA-PSS (RFC 4055) that crypto/x509 does not know. That package
// requires a salt as long as the hash, while OpenSSL 3.0 takes the longest salt that fits.
//
// Only one manager verifies a request, so a request may have any salt. All nodes and many clients
// verify a certificate with crypto/x509, so Warden refuses such a certificate and says why.

var (
	pssOID  = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 10}
	mgf1OID = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 8}

	pssHashes = map[string]crypto.Hash{
		"2.16.840.1.101.3.4.2.1": crypto.SHA256,
		"2.16.840.1.101.3.4.2.2": crypto.SHA384,
		"2.16.840.1.101.3.4.2.3": crypto.SHA512,
	}
)

// signed is the outer structure of a request or a certificate, without the signature at its end.
type signed struct {
	Content   asn1.RawValue
	Algorithm pkix.AlgorithmIdentifier
}

// pssParameters is RSASSA-PSS-params. Hash and Mask are absent only for SHA-1.
type pssParameters struct {
	Hash    pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
	Mask    pkix.AlgorithmIdentifier `asn1:"explicit,tag:1"`
	Salt    int                      `asn1:"optional,explicit,tag:2,default:20"`
	Trailer int                      `asn1:"optional,explicit,tag:3,default:1"`
}

// signedWithPSS reports whether a request or a certificate has an RSA-PSS signature, and returns
// the DER of the signature's parameters.
func signedWithPSS(der []byte) (parameters []byte, ok bool) {
	var s signed
	_, err := asn1.Unmarshal(der, &s)
	return s.Algorithm.Parameters.FullBytes, err == nil && s.Algorithm.Algorithm.Equal(pssOID)
}

// checkRequestSignature is req.CheckSignature for RSA-PSS with a salt of any length. The caller has
// checked the size of the key. Errors: CodeUnauthentic; CodeInvalid for an unsupported algorithm.
func checkRequestSignature(req *x509.CertificateRequest) error {
	err := req.CheckSignature()
	if parameters, ok := signedWithPSS(req.Raw); ok && req.SignatureAlgorithm == x509.UnknownSignatureAlgorithm {
		err = verifyPSS(req, parameters)
	}
	if _, weak := errors.AsType[x509.InsecureAlgorithmError](err); weak || errors.Is(err, x509.ErrUnsupportedAlgorithm) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the algorithm of the signature is not supported"),
			"sign the request with SHA-256, SHA-384 or SHA-512 (openssl req: -sha256). RSA-PSS must use the same hash for MGF1")
	} else if err != nil {
		return warden.Errorf(warden.CodeUnauthentic, "", "the signature is not valid: %v", err)
	}
	return nil
}

func verifyPSS(req *x509.CertificateRequest, parameters []byte) error {
	var p pssParameters
	var maskHash pkix.AlgorithmIdentifier
	_, err := asn1.Unmarshal(parameters, &p)
	if err == nil {
		_, err = asn1.Unmarshal(p.Mask.Parameters.FullBytes, &maskHash)
	}
	hash, known := pssHashes[p.Hash.Algorithm.String()]
	key, isRSA := req.PublicKey.(*rsa.PublicKey)
	if err != nil || !known || !isRSA {
		return x509.ErrUnsupportedAlgorithm
	}
	masksWithSameHash := p.Mask.Algorithm.Equal(mgf1OID) && maskHash.Algorithm.Equal(p.Hash.Algorithm)
	saltFitsKey := 0 <= p.Salt && p.Salt <= key.Size()
	if !masksWithSameHash || !saltFitsKey || p.Trailer != 1 {
		return x509.ErrUnsupportedAlgorithm
	}
	h := hash.New()
	h.Write(req.RawTBSCertificateRequest)
	return rsa.VerifyPSS(key, hash, h.Sum(nil), req.Signature, &rsa.PSSOptions{SaltLength: p.Salt})
}

// refusePSSKey returns CodeInvalid if a SubjectPublicKeyInfo restricts its key to RSA-PSS. Go's TLS
// cannot talk to the holder of such a key.
func refusePSSKey(spki []byte) error {
	var info struct{ Algorithm pkix.AlgorithmIdentifier }
	if _, err := asn1.Unmarshal(spki, &info); err != nil || !info.Algorithm.Algorithm.Equal(pssOID) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the key has the type RSA-PSS, which programs in Go cannot verify"),
		"use a plain RSA key (openssl: -newkey rsa:3072), which can make RSA-PSS signatures too")
}

// ExplainPSS returns CodeInvalid, with a hint, if one of the certificates uses a form of RSA-PSS
// that Warden cannot verify. Call it after a chain has failed verification.
func ExplainPSS(certs ...*x509.Certificate) error {
	for _, c := range certs {
		op := "checking the certificate " + strconv.Quote(nameOf(c))
		if err := refusePSSKey(c.RawSubjectPublicKeyInfo); err != nil {
			return warden.Wrap(op, err)
		}
		// Nobody verifies the signature of a self-signed CA.
		if _, ok := signedWithPSS(c.Raw); ok && c.SignatureAlgorithm == x509.UnknownSignatureAlgorithm && !SelfSigned(c) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "its RSA-PSS signature has a salt or a hash that programs in Go cannot verify"),
				"have it signed again with a salt as long as the hash (openssl: -sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest)")
		}
	}
	return nil
}

package ca

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/url"
	"time"

	"warden"
)

// The workload CA signs the X.509-SVIDs of tasks. It stands outside the cluster's chain, so no door
// accepts an SVID, and no holder of the trust bundle accepts a node's leaf.

const workloadCATTL = 5 * 365 * 24 * time.Hour

// NewWorkloadCA creates a self-signed CA for a trust domain, and its key.
func NewWorkloadCA(clusterID, trustDomain string, now time.Time) (certDER []byte, key crypto.Signer, err error) {
	const op = "creating the workload CA"
	key, err = NewKey()
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	t, err := caTemplate("Warden workload CA", clusterID, key.Public(), now, workloadCATTL)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	t.MaxPathLenZero, t.URIs = true, []*url.URL{{Scheme: "spiffe", Host: trustDomain}}
	certDER, err = x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return certDER, key, signingFailed(op, err)
}

// SVIDNames holds the names in an SVID. The caller of IssueSVID has checked them.
type SVIDNames struct {
	Path    string // of the SPIFFE ID; the trust domain is that of the CA
	Subject pkix.Name
	DNS     []string
}

// IssueSVID returns an X.509-SVID from a workload CA for the key pub. The SVID is valid from
// warden.LeafBackdate before now until ttl after now.
func IssueSVID(issuer *x509.Certificate, issuerKey crypto.Signer, pub crypto.PublicKey, names SVIDNames, now time.Time, ttl time.Duration) ([]byte, error) {
	const op = "issuing an SVID"
	if len(issuer.URIs) != 1 {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the CA names no trust domain")
	}
	hash, err := spkiHash(pub)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	now = now.UTC().Truncate(time.Second)
	t := &x509.Certificate{
		SerialNumber: newSerial(), Subject: names.Subject, SubjectKeyId: hash[:20], DNSNames: names.DNS,
		URIs:      []*url.URL{{Scheme: "spiffe", Host: issuer.URIs[0].Host, Path: names.Path}},
		NotBefore: now.Add(-warden.LeafBackdate), NotAfter: now.Add(ttl), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if _, isRSA := pub.(*rsa.PublicKey); isRSA {
		t.KeyUsage |= x509.KeyUsageKeyEncipherment
	}
	der, err := x509.CreateCertificate(rand.Reader, t, issuer, pub, issuerKey)
	return der, signingFailed(op, err)
}

// ParseOutsideCSR returns the key of a request from a host outside the cluster. Unlike ParseCSR, it
// accepts all key types that a root may have, among them RSA. Errors: as for ParseCSR.
func ParseOutsideCSR(der []byte) (crypto.PublicKey, error) {
	const op = "parsing CSR"
	req, err := parseRequest(der)
	if err == nil {
		err = cmp.Or(refusePSSKey(req.RawSubjectPublicKeyInfo), checkRootKey(req.PublicKey))
	}
	if err == nil {
		err = checkRequestSignature(req)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	return req.PublicKey, nil
}

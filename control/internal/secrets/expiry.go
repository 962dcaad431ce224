package secrets

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/store"
)

// This file finds out when the certificate in a secret stops working.

// chainMax bounds the issuers that notAfter follows, because CAs can sign each other.
const chainMax = 10

// notAfter returns when the chain in a PEM text expires, or 0 if there is none. The chain consists
// of the first certificate, which by convention is the leaf, and of its issuers in the text. Other
// certificates do not count, because a bundle of trust anchors often has expired ones.
func notAfter(data []byte) int64 {
	all := certificatesIn(data)
	if len(all) == 0 {
		return 0
	}
	cert, end := all[0], all[0].NotAfter
	for range chainMax {
		if cert = issuerAmong(all, cert); cert == nil {
			break
		}
		if cert.NotAfter.Before(end) {
			end = cert.NotAfter
		}
	}
	// Unix nanoseconds end in the year 2262, and a certificate "without expiry" ends in 9999.
	if end.Year() > 2200 || end.Unix() <= 0 {
		return 0
	}
	return end.UnixNano()
}

// leafOf returns the serial and the expiry of the first certificate in a PEM text, or nil.
func leafOf(data []byte) *api.IssuedCertificate {
	all := certificatesIn(data)
	if len(all) == 0 {
		return nil
	}
	return &api.IssuedCertificate{Serial: all[0].SerialNumber.Bytes(), NotAfterNs: warden.Nanos(all[0].NotAfter)}
}

// WithChain returns the version with its leaf and the expiry of its chain. Release 0.4 stored only
// the leaf's expiry, so the function opens such a version. version may be nil.
func WithChain(v *store.View, version *api.SecretVersion) *api.SecretVersion {
	if version.GetNotAfterNs() == 0 || version.Leaf != nil {
		return version
	}
	value, err := lookup.StoredValue(v, version)
	if err != nil {
		return version
	}
	defer clear(value)
	version = api.Shallow(version)
	version.Leaf, version.NotAfterNs = leafOf(value), notAfter(value)
	return version
}

// issuerAmong returns the certificate of cert's issuer that expires last, or nil. It compares names
// and key IDs, and checks no signature.
func issuerAmong(all []*x509.Certificate, cert *x509.Certificate) (issuer *x509.Certificate) {
	for _, c := range all {
		otherKey := len(cert.AuthorityKeyId) > 0 && len(c.SubjectKeyId) > 0 && !bytes.Equal(cert.AuthorityKeyId, c.SubjectKeyId)
		if bytes.Equal(c.RawSubject, cert.RawIssuer) && !otherKey && (issuer == nil || c.NotAfter.After(issuer.NotAfter)) {
			issuer = c
		}
	}
	return issuer
}

// certificatesIn returns the certificates of a PEM text, up to the first one that does not parse.
func certificatesIn(data []byte) (all []*x509.Certificate) {
	for {
		// Decoding starts at the certificate, so that it makes no copy of a key.
		at := bytes.Index(data, []byte("-----BEGIN CERTIFICATE-----"))
		if at < 0 {
			return all
		}
		block, rest := pem.Decode(data[at:])
		if block == nil || block.Type != "CERTIFICATE" {
			return all
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return all
		}
		all, data = append(all, cert), rest
	}
}

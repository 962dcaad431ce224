package ca

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"slices"
	"sync"
	"time"
)

// issuersMax limits the number of cached issuing CAs. A cluster uses its current issuing CA, and
// one more for each rotation within the lifetime of a leaf.
const issuersMax = 64

// knownIssuers is shared by the whole process. That is safe because its entries depend only on the
// bytes of the certificates.
var knownIssuers issuers

// issuers caches which issuing CAs a root has signed, so that this signature, which is the same in
// every chain, is checked only once. The cache is keyed by the DER hashes of both certificates.
// Nothing in it depends on the time, on the list of distrusted issuers, or on a leaf.
//
// A pair is cached only if neither certificate has an extension that constrains usages, names or
// policies. For such a pair, verifying a leaf up to the issuing CA gives the same result as
// verifying it up to the root, apart from the root's validity period.
//
// Only the holder of a root's key can fill the cache. Safe for concurrent use.
type issuers struct {
	mu    sync.RWMutex // guards known; never held during a signature check
	known map[issuerKey]*issuer
}

type issuerKey struct{ root, issuing [sha256.Size]byte }

type issuer struct{ pool *x509.CertPool } // pool contains only the issuing CA

// verify reports whether leaf is valid at the given time under one of the CAs in others. That CA
// must be cached for root and must not be distrusted. A result of false is inconclusive, and the
// caller must fall back to verifyPath.
func (k *issuers) verify(leaf *x509.Certificate, others []*x509.Certificate, root *x509.Certificate, at time.Time, distrusted [][32]byte) bool {
	if at.Before(root.NotBefore) || at.After(root.NotAfter) {
		return false
	}
	for _, c := range others {
		if !bytes.Equal(c.RawSubject, leaf.RawIssuer) {
			continue
		}
		i := k.find(c, root)
		if i == nil || isDistrusted(c, distrusted) {
			continue
		}
		_, err := leaf.Verify(x509.VerifyOptions{
			Roots: i.pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, CurrentTime: at,
		})
		return err == nil
	}
	return false
}

// find returns nil unless the root is known to have signed the issuing CA.
func (k *issuers) find(issuing, root *x509.Certificate) *issuer {
	key := issuerKey{sha256.Sum256(root.Raw), sha256.Sum256(issuing.Raw)}
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.known[key]
}

// learn caches each certificate that is an unconstrained issuing CA signed by root.
func (k *issuers) learn(certs []*x509.Certificate, root *x509.Certificate) {
	for _, c := range certs {
		if !cacheable(c, root) {
			continue
		}
		i := &issuer{x509.NewCertPool()}
		i.pool.AddCert(c)
		k.mu.Lock()
		if k.known == nil || len(k.known) >= issuersMax {
			k.known = map[issuerKey]*issuer{}
		}
		k.known[issuerKey{sha256.Sum256(root.Raw), sha256.Sum256(c.Raw)}] = i
		k.mu.Unlock()
	}
}

// cacheable reports whether root has signed c as an issuing CA, and neither of them has
// constraints. Cost: at most one signature check.
func cacheable(c, root *x509.Certificate) bool {
	if bytes.Equal(c.Raw, root.Raw) {
		return false
	}
	unconstrained := plainCA(c, 0) && plainCA(root, 1)
	return unconstrained && signedBy(c, root)
}

// plainExtensions are the extensions of the CA certificates that Warden creates under its own root.
// A CA with any other extension is not cached.
var plainExtensions = []asn1.ObjectIdentifier{
	{2, 5, 29, 14}, // subject key identifier
	{2, 5, 29, 15}, // key usage
	{2, 5, 29, 19}, // basic constraints
	{2, 5, 29, 35}, // authority key identifier
}

// plainCA reports whether c may sign certificates, allows the given number of CAs below it, and has
// no other constraints.
func plainCA(c *x509.Certificate, below int) bool {
	for _, e := range c.Extensions {
		if !slices.ContainsFunc(plainExtensions, e.Id.Equal) {
			return false
		}
	}
	signsCertificates := c.KeyUsage&x509.KeyUsageCertSign != 0
	allowsPath := c.MaxPathLen < 0 || below <= c.MaxPathLen // a negative length means no limit
	return isCA(c) && signsCertificates && allowsPath
}

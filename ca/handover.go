package ca

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"time"

	"warden"
)

// A handover is a self-signed certificate by which a key names a successor. It lets a node that was away follow what changed meanwhile. It is a
// certificate so that it travels in the TLS handshake, behind the chain. Its times mean nothing. It has one of two critical extensions:
//
//	id-warden-next-root { 2 25 1463898692 2 }  by an issuing CA: OCTET STRING, SHA-256 of the next root's DER. The issuing CA and its root follow it.
//	id-warden-next-key  { 2 25 1463898692 3 }  by a manager's key: OCTET STRING, SHA-256 of the SubjectPublicKeyInfo of its next key
//
// The issuing CA signs and not the root, because the cluster always has that key, and the root's may be lost or belong to others. A node that believes a
// handover would have taken its signer for a manager anyway, with one exception: it also believes an issuing CA that has expired while the node was away.
var (
	nextRootOID = asn1.ObjectIdentifier{2, 25, 1463898692, 2}
	nextKeyOID  = asn1.ObjectIdentifier{2, 25, 1463898692, 3}
)

// presentedMax bounds the certificates of a handshake: a chain, and the handovers of roots and of keys.
const presentedMax = warden.ChainMax + 3*warden.HandoversMax + warden.HandoversMax

// HandOverRoot returns the handover from this authority's root to the next one.
func (a *Authority) HandOverRoot(nextDER []byte, now time.Time) ([]byte, error) {
	return handOver(a.key, nextRootOID, sha256.Sum256(nextDER), now)
}

// HandOverKey returns the handover from a manager's key to its next one.
func HandOverKey(key crypto.Signer, next [32]byte, now time.Time) ([]byte, error) {
	return handOver(key, nextKeyOID, next, now)
}

func handOver(key crypto.Signer, kind asn1.ObjectIdentifier, next [32]byte, now time.Time) ([]byte, error) {
	t := &x509.Certificate{SerialNumber: newSerial(), Subject: pkix.Name{CommonName: "Warden handover"}, NotBefore: now, NotAfter: now,
		ExtraExtensions: []pkix.Extension{{Id: kind, Critical: true, Value: append([]byte{asn1.TagOctetString, sha256.Size}, next[:]...)}}}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return der, warden.Recode(warden.CodeInternal, "signing a handover", err)
}

func isHandover(c *x509.Certificate) bool {
	return slices.ContainsFunc(c.Extensions, func(e pkix.Extension) bool { return e.Id.Equal(nextRootOID) || e.Id.Equal(nextKeyOID) })
}

// successor returns what c names, if it is a handover of the kind and its own key has signed it.
func successor(c *x509.Certificate, kind asn1.ObjectIdentifier) (next [32]byte, ok bool) {
	for _, e := range c.Extensions {
		if sum, ok := bytes.CutPrefix(e.Value, []byte{asn1.TagOctetString, sha256.Size}); ok && len(sum) == sha256.Size && e.Id.Equal(kind) {
			return [32]byte(sum), c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
		}
	}
	return next, false
}

// followRoots returns the last certificate of the chain if it is the newest root that is trusted, or handovers lead to it from there; else nil.
func (p Presented) followRoots() *x509.Certificate {
	leaf, err := profile(p.Chain[0])
	if err != nil {
		return nil
	}
	at := sha256.Sum256(p.trust.Root.Raw)
	for h := p.handovers; len(h) >= 3; h = h[3:] {
		handover, issuing, root := h[0], h[1], h[2]
		if sha256.Sum256(root.Raw) != at { // one that this node has followed before
			continue
		}
		if !bytes.Equal(handover.RawSubjectPublicKeyInfo, issuing.RawSubjectPublicKeyInfo) || isDistrusted(issuing, p.trust.Distrusted) ||
			!issuesFor(issuing, root, leaf.ClusterID) || !signedBy(issuing, root) {
			return nil
		}
		next, ok := successor(handover, nextRootOID)
		if !ok {
			return nil
		}
		at = next
	}
	if last := p.Chain[len(p.Chain)-1]; sha256.Sum256(last.Raw) == at {
		return last
	}
	return nil
}

// Succeeds reports whether the key is one of the pinned ones, or handovers lead to it from one.
func (p Presented) Succeeds(pinned [][32]byte, key [32]byte) bool {
	for _, h := range p.handovers {
		if slices.Contains(pinned, key) || !slices.Contains(pinned, sha256.Sum256(h.RawSubjectPublicKeyInfo)) {
			continue
		}
		if next, ok := successor(h, nextKeyOID); ok {
			pinned = append(slices.Clip(pinned), next)
		}
	}
	return slices.Contains(pinned, key)
}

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

// A handover is a self-signed certificate in which a key names a successor. It lets a node that was
// offline follow the changes of roots and keys that it missed. It has the form of a certificate so
// that it can be sent in the TLS handshake, after the chain. Its validity period is ignored. It has
// one of two critical extensions, each with an OCTET STRING:
//
//   - id-warden-next-root { 2 25 1463898692 2 } holds the SHA-256 of the next root's DER. An
//     issuing CA signs this handover. That CA and its root follow it in the handshake.
//   - id-warden-next-key { 2 25 1463898692 3 } holds the SHA-256 of the SubjectPublicKeyInfo of a
//     manager's next key. The manager's previous key signs this handover.
//
// The issuing CA signs instead of the root because the cluster always has the issuing key, while
// the root key may be lost or belong to someone else. A handover gives its signer no new power,
// because a node that accepts it would also have accepted the signer as a manager. The one
// exception is that the node also accepts an issuing CA that expired while the node was offline.
var (
	nextRootOID = asn1.ObjectIdentifier{2, 25, 1463898692, 2}
	nextKeyOID  = asn1.ObjectIdentifier{2, 25, 1463898692, 3}
)

// presentedMax limits the number of certificates in a handshake: a chain, three certificates for
// each root handover, and one for each key handover.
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

// successor returns the hash that the handover c names. ok is true only if c is a handover of the
// given kind and is signed by its own key.
func successor(c *x509.Certificate, kind asn1.ObjectIdentifier) (next [32]byte, ok bool) {
	for _, e := range c.Extensions {
		if sum, ok := bytes.CutPrefix(e.Value, []byte{asn1.TagOctetString, sha256.Size}); ok && len(sum) == sha256.Size && e.Id.Equal(kind) {
			return [32]byte(sum), c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
		}
	}
	return next, false
}

// followRoots returns the last certificate of the chain if that is the newest trusted root, or if
// valid handovers lead to it from the newest trusted root. Otherwise it returns nil.
func (p Presented) followRoots() *x509.Certificate {
	leaf, err := profile(p.Chain[0])
	if err != nil {
		return nil
	}
	at := sha256.Sum256(p.trust.Root.Raw)
	for h := p.handovers; len(h) >= 3; h = h[3:] {
		handover, issuing, root := h[0], h[1], h[2]
		if sha256.Sum256(root.Raw) != at { // this node has already followed this handover
			continue
		}
		hasIssuingKey := bytes.Equal(handover.RawSubjectPublicKeyInfo, issuing.RawSubjectPublicKeyInfo)
		if !hasIssuingKey || !p.trust.mayHandOver(issuing, root, leaf.ClusterID) {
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

// mayHandOver reports whether an issuing CA may name the successor of root. Cost: one signature
// check.
func (t Trust) mayHandOver(issuing, root *x509.Certificate, clusterID string) bool {
	if isDistrusted(issuing, t.Distrusted) {
		return false
	}
	return issuesFor(issuing, root, clusterID) && signedBy(issuing, root)
}

// Succeeds reports whether key is pinned, or the presented handovers lead to it from a pinned key.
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

// HandoversTo returns the unbroken line of key handovers that ends at the key, oldest first. stored
// is the concatenated DER of handovers, oldest first. The result has at most warden.HandoversMax
// entries, and is empty if stored does not parse.
func HandoversTo(key [32]byte, stored []byte) (line [][]byte) {
	all, _ := x509.ParseCertificates(stored)
	for _, h := range slices.Backward(all) {
		if next, ok := successor(h, nextKeyOID); ok && next == key && len(line) < warden.HandoversMax {
			line, key = append(line, h.Raw), sha256.Sum256(h.RawSubjectPublicKeyInfo)
		}
	}
	slices.Reverse(line)
	return line
}

package ca

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"warden"
)

// Trust is what a node judges the chains of other nodes by.
type Trust struct {
	ClusterID  string            // empty: any cluster under Root
	Root       *x509.Certificate // the newest root that the node knows of
	Old        []OldRoot         // the roots before it, the oldest first
	Distrusted [][32]byte        // see VerifyOptions
}

// OldRoot is a root that the cluster has replaced. All certificates are DER.
type OldRoot struct {
	Cert, Issuing []byte // the root, and its last issuing CA
	Handover      []byte // by which that issuing CA names the next root
	Left          bool   // the rotation has ended: a leaf under this root counts only with a key that is pinned
}

// Presented is what the other side of a handshake has sent, with the root to judge it by. Only Trust.Read makes one.
type Presented struct {
	Chain []*x509.Certificate // without handovers
	Root  *x509.Certificate
	Left  bool // see OldRoot

	trust     Trust
	handovers []*x509.Certificate
}

// Read finds the root that the certificates claim to be under: one that t knows, or a newer one that handovers lead to. It is t.Root if there is none.
// Nothing is known of the leaf before Verify. Cost: two signature checks for each root that t has missed.
func (t Trust) Read(certs []*x509.Certificate) Presented {
	p := Presented{Chain: certs, Root: t.Root, trust: t}
	if i := slices.IndexFunc(certs, isHandover); i >= 0 && len(certs) <= presentedMax {
		p.Chain, p.handovers = certs[:i], certs[i:]
	}
	if t.Root == nil || len(p.Chain) < 2 || len(t.Old)+len(p.handovers) == 0 {
		return p
	}
	if root := p.followRoots(); root != nil {
		p.Root = root
		return p
	}
	// A root that was renewed has the key and the name of the one before it. So the root counts that the chain ends in, or else the newest that can have signed it.
	leaf, issuing, last := p.Chain[0], p.Chain[1], p.Chain[len(p.Chain)-1]
	if i := slices.IndexFunc(t.Old, func(o OldRoot) bool { return bytes.Equal(o.Cert, last.Raw) }); i >= 0 {
		p.Root, p.Left = last, t.Old[i].Left
		return p
	}
	fits := func(root *x509.Certificate) bool {
		return !leaf.NotAfter.Before(root.NotBefore) && !leaf.NotAfter.After(root.NotAfter) && (knownIssuers.find(issuing, root) != nil || signedBy(issuing, root))
	}
	if fits(t.Root) {
		return p
	}
	for _, old := range slices.Backward(t.Old) {
		if root, err := parseCert(old.Cert); err == nil && fits(root) {
			p.Root, p.Left = root, old.Left
			break
		}
	}
	return p
}

func signedBy(c, parent *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, parent.RawSubject) && c.CheckSignatureFrom(parent) == nil
}

// Verify is the function Verify under p.Root, for the cluster of the Trust. It accepts a distrusted issuer and a root that has left: the caller either has
// the leaf's key pinned, or calls Current too.
func (p Presented) Verify(now time.Time, allowExpiredFor time.Duration) (Identity, error) {
	return Verify(p.Chain, p.Root, VerifyOptions{ClusterID: p.trust.ClusterID, Now: now, AllowExpiredFor: allowExpiredFor})
}

// Current returns nil if the chain vouches for its leaf without a pin. Errors: those of the function Verify; CodeWrongRoot under a root that has left.
func (p Presented) Current(now time.Time) error {
	_, err := Verify(p.Chain, p.Root, VerifyOptions{ClusterID: p.trust.ClusterID, Now: now, DistrustedIssuers: p.trust.Distrusted})
	if err == nil && p.Left {
		return ErrRootLeft
	}
	return err
}

// ErrRootLeft refuses a leaf under a root that has left.
var ErrRootLeft = warden.Errorf(warden.CodeWrongRoot, "verifying certificate chain", "the root CA of the certificate was replaced")

// HasLeft reports whether the root is one that has left.
func (t Trust) HasLeft(root *x509.Certificate) bool {
	return slices.ContainsFunc(t.Old, func(o OldRoot) bool { return o.Left && bytes.Equal(o.Cert, root.Raw) })
}

const rootNameSuffix = ".root.warden.invalid"

// RootName returns the TLS server name by which a client says that the root with this SHA-256 is the newest that it knows, and that it reads handovers.
func RootName(hash [32]byte) string { return hex.EncodeToString(hash[:16]) + rootNameSuffix }

// IsRootName reports whether RootName made the name.
func IsRootName(name string) bool { return strings.HasSuffix(name, rootNameSuffix) }

// Handovers returns the certificates that lead a node from the root that it has named to the root of own, which is this node's chain. behind: the named
// root is newer than that one.
func (t Trust) Handovers(name string, own [][]byte) (certs [][]byte, behind bool) {
	if len(t.Old) == 0 || len(own) == 0 {
		return nil, false
	}
	all := append(slices.Clip(t.Old), OldRoot{Cert: t.Root.Raw})
	from := slices.IndexFunc(all, func(o OldRoot) bool { return RootName(sha256.Sum256(o.Cert)) == name })
	to := slices.IndexFunc(all, func(o OldRoot) bool { return bytes.Equal(o.Cert, own[len(own)-1]) })
	if from < 0 || to < from {
		return nil, from >= 0
	}
	for _, o := range all[from:to] {
		certs = append(certs, o.Handover, o.Issuing, o.Cert)
	}
	return certs, false
}

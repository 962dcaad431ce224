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

// Trust holds the roots and distrusted issuers with which a node verifies the chains of other
// nodes.
type Trust struct {
	ClusterID  string            // if empty, any cluster under Root is accepted
	Root       *x509.Certificate // the newest root that the node knows of
	Old        []OldRoot         // the earlier roots, oldest first
	Distrusted [][32]byte        // see VerifyOptions
}

// OldRoot is a root that the cluster has replaced. All certificates are DER.
type OldRoot struct {
	Cert, Issuing []byte // the root, and its last issuing CA
	Handover      []byte // the handover in which Issuing names the next root
	// Left is set once the rotation away from this root has ended. From then on, a leaf under this
	// root is accepted only if its key is pinned.
	Left bool
}

// Presented holds the certificates that a peer has sent in a handshake, and the root to verify them
// under. Only Trust.Read creates one.
type Presented struct {
	Chain []*x509.Certificate // without handovers
	Root  *x509.Certificate
	Left  bool // see OldRoot

	trust     Trust
	handovers []*x509.Certificate
}

// Read finds the root that the certificates claim to be under. That is a root that t knows, or a
// newer root that handovers lead to. If neither fits, Read chooses t.Root. The leaf remains
// unverified until Verify is called. Cost: two signature checks for each root rotation that t has
// missed.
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
	// A renewed root has the same key and name as its predecessor, so signatures cannot tell them
	// apart. Prefer the root that the chain ends in. Otherwise take the newest root that can have
	// signed the chain.
	leaf, issuing, last := p.Chain[0], p.Chain[1], p.Chain[len(p.Chain)-1]
	if i := slices.IndexFunc(t.Old, func(o OldRoot) bool { return bytes.Equal(o.Cert, last.Raw) }); i >= 0 {
		p.Root, p.Left = last, t.Old[i].Left
		return p
	}
	fits := func(root *x509.Certificate) bool {
		validWhenLeafExpires := !leaf.NotAfter.Before(root.NotBefore) && !leaf.NotAfter.After(root.NotAfter)
		if !validWhenLeafExpires {
			return false
		}
		return knownIssuers.find(issuing, root) != nil || signedBy(issuing, root)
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

// Verify calls the package's Verify with p.Root and the cluster of the Trust. It accepts a
// distrusted issuer and a retired root (see OldRoot.Left). The caller must therefore either find
// the leaf's key pinned, or also call Current.
func (p Presented) Verify(now time.Time, allowExpiredFor time.Duration) (Identity, error) {
	return Verify(p.Chain, p.Root, VerifyOptions{ClusterID: p.trust.ClusterID, Now: now, AllowExpiredFor: allowExpiredFor})
}

// Current returns nil if the chain is acceptable even without a pinned key. Errors: those of the
// package's Verify; CodeWrongRoot if the root is retired (see OldRoot.Left).
func (p Presented) Current(now time.Time) error {
	_, err := Verify(p.Chain, p.Root, VerifyOptions{ClusterID: p.trust.ClusterID, Now: now, DistrustedIssuers: p.trust.Distrusted})
	if err == nil && p.Left {
		return ErrRootLeft
	}
	return err
}

// ErrRootLeft is the error for a leaf under a retired root (see OldRoot.Left).
var ErrRootLeft = warden.Errorf(warden.CodeWrongRoot, "verifying certificate chain", "the root CA of the certificate was replaced")

// HasLeft reports whether root is retired: it was replaced, and that rotation has ended.
func (t Trust) HasLeft(root *x509.Certificate) bool {
	return slices.ContainsFunc(t.Old, func(o OldRoot) bool { return o.Left && bytes.Equal(o.Cert, root.Raw) })
}

const rootNameSuffix = ".root.warden.invalid"

// RootName returns the TLS server name that a client sends to name the newest root that it knows.
// hash is the SHA-256 of that root. The name also signals that the client understands handovers.
func RootName(hash [32]byte) string { return hex.EncodeToString(hash[:16]) + rootNameSuffix }

// IsRootName reports whether RootName made the name.
func IsRootName(name string) bool { return strings.HasSuffix(name, rootNameSuffix) }

// Handovers returns the certificates that lead a peer from the root that it has named (see
// RootName) to the root of own, which is this node's chain. behind reports that the peer's root is
// newer than the root of own.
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

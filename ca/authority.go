package ca

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"net/url"
	"sync"
	"time"

	"warden"
)

// newSerial returns a random, non-zero serial number of 128 bits.
func newSerial() *big.Int {
	var b [SerialBytes]byte
	for {
		rand.Read(b[:]) // never fails
		if n := new(big.Int).SetBytes(b[:]); n.Sign() > 0 {
			return n
		}
	}
}

// Authority issues leaves under one issuing CA. Safe for concurrent use.
type Authority struct {
	clusterID     string
	root, issuing *x509.Certificate
	key           crypto.Signer
}

// signer signs with the issuing CA's key. Public returns the key from the CA's certificate,
// whatever a hardware token reports. crypto/x509 verifies each signature that it makes against
// Public, so a token with the wrong key is detected.
type signer struct {
	crypto.Signer
	public crypto.PublicKey
}

func (s signer) Public() crypto.PublicKey { return s.public }

// New returns the authority of the cluster. The key may be in a hardware token, because only Sign
// and Public are called. Errors: CodeWrongCluster if a certificate belongs to another cluster;
// CodeCorrupt if the root, the issuing CA and the key do not belong together.
func New(clusterID string, rootDER, issuingDER []byte, issuingKey crypto.Signer) (*Authority, error) {
	const op = "opening the certificate authority"
	root, err := parseCert(rootDER)
	if err != nil {
		return nil, warden.Recode(warden.CodeCorrupt, op, err)
	}
	issuing, err := parseCert(issuingDER)
	if err != nil {
		return nil, warden.Recode(warden.CodeCorrupt, op, err)
	}
	cluster, err := ClusterOf(issuing)
	namesOtherCluster := err == nil && cluster != clusterID
	if namesOtherCluster || !issuesFor(issuing, root, clusterID) {
		return nil, warden.Errorf(warden.CodeWrongCluster, op, "the certificate %q does not belong to cluster %s", nameOf(issuing), clusterID)
	}
	maySignLeaves := issuing.IsCA && issuing.KeyUsage&x509.KeyUsageCertSign != 0
	if !root.IsCA || !maySignLeaves || issuing.CheckSignatureFrom(root) != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the issuing CA is not signed by the root")
	}
	if !SameKey(issuing.PublicKey, issuingKey.Public()) {
		return nil, warden.Errorf(warden.CodeCorrupt, op, "the key does not belong to the issuing CA")
	}
	return &Authority{clusterID: clusterID, root: root, issuing: issuing, key: signer{issuingKey, issuing.PublicKey}}, nil
}

// Request asks for one leaf. Only the CSR comes from the node. All other fields come from the
// node's record or from its join token (I1).
type Request struct {
	CSR                []byte
	Parsed             *CSR // result of ParseCSR, if the caller has it; otherwise Vet parses CSR
	NodeID, Role, Zone string
	TTL                time.Duration
	// ClientOnly restricts a worker's leaf to client authentication. The first release refuses any
	// other leaf for a worker.
	ClientOnly bool
	// DNSName adds the DNS name NODE.CLUSTER.invalid to the leaf. Nodes before release 0.3
	// refuse such a leaf.
	DNSName bool
}

// Vetted proves that an authority has checked a request against the profile of its role. Only Vet
// creates a Vetted, and Issue accepts it only once.
type Vetted struct {
	by       *Authority
	template *x509.Certificate
	csr      *CSR
	want     Identity
	once     sync.Once
}

// KeyHash returns the SHA-256 of the SubjectPublicKeyInfo that the leaf will have.
func (v *Vetted) KeyHash() [32]byte { return v.csr.KeyHash }

// Serial returns the serial number that the leaf will have.
func (v *Vetted) Serial() []byte { return v.template.SerialNumber.FillBytes(make([]byte, SerialBytes)) }

// Validity returns the validity period that the leaf will have.
func (v *Vetted) Validity() (notBefore, notAfter time.Time) { return v.want.NotBefore, v.want.NotAfter }

// Vet checks the request and determines the whole content of the leaf. The leaf is valid from
// LeafBackdate before now until TTL after now, in whole seconds, but never outside the validity of
// the issuing CA or the root. A TTL below LeafTTLMin or above LeafTTLMax is refused, not adjusted.
//
// Cost: one signature check, unless r.Parsed is set. Errors: those of ParseCSR; CodeInvalid;
// CodeExpired or CodeClock if the issuing CA or the root is not valid at now.
func (a *Authority) Vet(r Request, now time.Time) (*Vetted, error) {
	op := "checking the CSR of node " + warden.Clip(r.NodeID)
	if !warden.ValidID(r.NodeID) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the node ID is malformed")
	}
	usage, err := usages(r.Role, r.ClientOnly)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	if err := warden.CheckName("zone", r.Zone); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if r.TTL < warden.LeafTTLMin || r.TTL > warden.LeafTTLMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a certificate lifetime of %s is out of range", r.TTL),
			fmt.Sprintf("choose between %s and %s", warden.LeafTTLMin, warden.LeafTTLMax))
	}
	if err := cmp.Or(checkTime(op, a.issuing, now, 0), checkTime(op, a.root, now, 0)); err != nil {
		return nil, err
	}
	csr := r.Parsed
	if csr == nil {
		csr, err = ParseCSR(r.CSR)
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
	} else if !csr.proven {
		return nil, warden.Errorf(warden.CodeInternal, op, "the CSR was not parsed here")
	}
	zone, err := zoneExtension(r.Zone)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	now = now.UTC().Truncate(time.Second)
	t := &x509.Certificate{
		SerialNumber:          newSerial(),
		Subject:               pkix.Name{CommonName: r.NodeID, OrganizationalUnit: []string{r.Role}, Organization: []string{a.clusterID}},
		NotBefore:             now.Add(-warden.LeafBackdate),
		NotAfter:              now.Add(r.TTL.Truncate(time.Second)),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           usage,
		URIs:                  []*url.URL{{Scheme: "spiffe", Host: a.clusterID, Path: "/node/" + r.NodeID}},
		ExtraExtensions:       []pkix.Extension{zone},
		SubjectKeyId:          csr.KeyHash[:20],
	}
	if r.DNSName {
		t.DNSNames = []string{dnsName(a.clusterID, r.NodeID)}
	}
	for _, above := range []*x509.Certificate{a.issuing, a.root} {
		if t.NotBefore.Before(above.NotBefore) {
			t.NotBefore = above.NotBefore
		}
		if t.NotAfter.After(above.NotAfter) {
			t.NotAfter = above.NotAfter
		}
	}
	return &Vetted{by: a, template: t, csr: csr, want: Identity{
		ClusterID: a.clusterID, NodeID: r.NodeID, Role: r.Role, Zone: r.Zone, KeyHash: csr.KeyHash,
		Serial: serialText(t.SerialNumber), NotBefore: t.NotBefore, NotAfter: t.NotAfter,
	}}, nil
}

// Issue signs the leaf that v describes, checks that the result matches v, and returns its DER. It
// need not verify the chain again: crypto/x509 verifies the leaf's signature while signing, and New
// has verified the issuing CA against the root.
//
// Errors: CodeInternal if v comes from another authority or was already used. Cost: one signature
// and one signature check.
func (a *Authority) Issue(v *Vetted) (leafDER []byte, err error) {
	const op = "issuing leaf"
	if v == nil || v.by != a {
		return nil, warden.Errorf(warden.CodeInternal, op, "the request was vetted by another authority")
	}
	spent := true
	v.once.Do(func() { spent = false })
	if spent {
		return nil, warden.Errorf(warden.CodeInternal, op, "the vetted request has been used already")
	}
	op2 := op + " for node " + v.want.NodeID
	der, err := x509.CreateCertificate(rand.Reader, v.template, a.issuing, v.csr.Public, a.key)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInternal, op2, "%w", err)
	}
	leaf, err := parseCert(der)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op2, err)
	}
	got, err := profile(leaf)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op2, err)
	}
	if got != v.want || !a.fitsChain(leaf) {
		return nil, warden.Errorf(warden.CodeInternal, op2, "the leaf differs from what was vetted")
	}
	return der, nil
}

// fitsChain reports whether a verifier can link the leaf to this authority's chain for the leaf's
// whole lifetime. It checks no signature.
func (a *Authority) fitsChain(leaf *x509.Certificate) bool {
	namesIssuingCA := bytes.Equal(leaf.RawIssuer, a.issuing.RawSubject) && bytes.Equal(leaf.AuthorityKeyId, a.issuing.SubjectKeyId)
	hasUnknownCritical := len(leaf.UnhandledCriticalExtensions) > 0
	outlivesRoot := leaf.NotAfter.After(a.root.NotAfter)
	return namesIssuingCA && !hasUnknownCritical && !outlivesRoot
}

// IssueFor vets and issues a leaf for a key that this process holds. It creates the CSR itself, so
// the caller leaves r.CSR empty.
func (a *Authority) IssueFor(key crypto.Signer, r Request, now time.Time) (leafDER []byte, err error) {
	r.CSR, err = NewCSR(key)
	if err != nil {
		return nil, err
	}
	vetted, err := a.Vet(r, now)
	if err != nil {
		return nil, err
	}
	return a.Issue(vetted)
}

// Chain returns the leaf, the issuing CA and the root, as nodes present them. The root is included
// so that a joining node can compare it with the hash in its token during the handshake (I2).
func (a *Authority) Chain(leafDER []byte) [][]byte {
	return [][]byte{bytes.Clone(leafDER), bytes.Clone(a.issuing.Raw), bytes.Clone(a.root.Raw)}
}

// RootHash returns the SHA-256 of the root's DER. Join tokens pin this hash.
func (a *Authority) RootHash() [32]byte { return sha256.Sum256(a.root.Raw) }

// usages returns the extended key usages in the profile of the role.
func usages(role string, clientOnly bool) ([]x509.ExtKeyUsage, error) {
	switch {
	case role == RoleWorker && clientOnly:
		return []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, nil
	case role == RoleManager, role == RoleWorker:
		return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}, nil
	}
	return nil, warden.Errorf(warden.CodeInvalid, "choosing the profile", "there is none for role %q", warden.Clip(role))
}

func zoneExtension(zone string) (pkix.Extension, error) {
	value, err := asn1.MarshalWithParams(zone, "utf8")
	if err != nil {
		return pkix.Extension{}, warden.Errorf(warden.CodeInvalid, "encoding zone", "%w", err)
	}
	return pkix.Extension{Id: ZoneOID, Value: value}, nil
}

func serialText(n *big.Int) string { return fmt.Sprintf("%0*x", 2*SerialBytes, n) }

package ca_test

import (
	"crypto"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"math/big"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/ca"
)

// got ends the tests where what they build on fails.
func got[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// era is one root with its issuing CA, and the chain of a manager.
type era struct {
	*ca.Authority
	root, issuing *x509.Certificate
	key           crypto.Signer // of the manager
	chain         [][]byte
}

func newEra(id string) *era {
	key := got(ca.NewKey())
	return eraUnder(id, got(ca.SignRoot(id, key, time.Now())), key)
}

func eraUnder(id string, root []byte, rootKey crypto.Signer) *era {
	return eraAt(id, root, rootKey, time.Now())
}

func eraAt(id string, root []byte, rootKey crypto.Signer, at time.Time) *era {
	key := got(ca.NewKey())
	issuing := got(ca.SignIssuing(root, rootKey, id, 1, key.Public(), at))
	e := &era{Authority: got(ca.New(id, root, issuing, key)), root: got(x509.ParseCertificate(root)), issuing: got(x509.ParseCertificate(issuing)), key: got(ca.NewKey())}
	e.chain = e.Chain(got(e.IssueFor(e.key, ca.Request{NodeID: warden.NewID(), Role: ca.RoleManager, Zone: "default", TTL: 24 * time.Hour}, at)))
	return e
}

// lineage returns the trust of a node that has seen these eras.
func lineage(id string, left bool, eras ...*era) ca.Trust {
	t := ca.Trust{ClusterID: id, Root: eras[len(eras)-1].root}
	for i, e := range eras[:len(eras)-1] {
		t.Old = append(t.Old, ca.OldRoot{Cert: e.root.Raw, Issuing: e.issuing.Raw, Handover: got(e.HandOverRoot(eras[i+1].root.Raw, time.Now())), Left: left})
	}
	return t
}

func parseAll(ders ...[][]byte) (certs []*x509.Certificate) {
	for _, der := range slices.Concat(ders...) {
		certs = append(certs, got(x509.ParseCertificate(der)))
	}
	return certs
}

// twin returns the certificate with the other ECDSA signature of the same bytes, which takes no key
// to make.
func twin(c *x509.Certificate) []byte {
	var cert struct {
		TBS, Algorithm asn1.RawValue
		Signature      asn1.BitString
	}
	var sig struct{ R, S *big.Int }
	got(asn1.Unmarshal(c.Raw, &cert))
	got(asn1.Unmarshal(c.Signature, &sig))
	sig.S.Sub(elliptic.P256().Params().N, sig.S)
	b := got(asn1.Marshal(sig))
	cert.Signature = asn1.BitString{Bytes: b, BitLength: 8 * len(b)}
	return got(asn1.Marshal(cert))
}

// The roots that a node has seen decide which chains it accepts.
func TestTrust(t *testing.T) {
	id, other := warden.NewID(), warden.NewID()
	a, b, c, stranger := newEra(id), newEra(id), newEra(id), newEra(id)
	orgKey := got(ca.NewKey())
	org := orgRoot(orgKey, nil)
	ours, theirs := eraUnder(id, org, orgKey), eraUnder(other, org, orgKey)
	way := func(eras ...*era) [][]byte {
		certs, _ := lineage(id, true, eras...).Handovers(ca.RootName(sha256.Sum256(eras[0].root.Raw)), eras[len(eras)-1].chain)
		return certs
	}
	only := func(e *era) ca.Trust { return lineage(id, false, e) }
	wary := only(a)
	wary.Distrusted = [][32]byte{sha256.Sum256(a.issuing.RawSubjectPublicKeyInfo)}
	broken := way(a, b)
	broken[0][len(broken[0])-1] ^= 1
	long := []*era{a}
	for range warden.HandoversMax {
		long = append(long, newEra(id))
	}
	for _, x := range []struct {
		name             string
		trust            ca.Trust
		chain, handovers [][]byte
		want             warden.Code
	}{
		{"the old root during a rotation", lineage(id, false, a, b), a.chain[:2], nil, ""},
		{"the new root during a rotation", lineage(id, false, a, b), b.chain[:2], nil, ""},
		{"the old root after it", lineage(id, true, a, b), a.chain, nil, warden.CodeWrongRoot},
		{"a new root without a handover", only(a), b.chain, nil, warden.CodeUnauthentic},
		{"one rotation missed", only(a), b.chain, way(a, b), ""},
		{"as many missed as may be", only(a), long[len(long)-1].chain, way(long...), ""},
		{"more handovers than needed", lineage(id, true, a, b), c.chain, way(a, b, c), ""},
		{"a gap in the handovers", only(a), c.chain, way(b, c), warden.CodeUnauthentic},
		{"a loop of handovers", only(a), c.chain, slices.Concat(way(a, b), way(b, a), way(a, b)), warden.CodeUnauthentic},
		{"too many handovers", only(a), b.chain, slices.Repeat(way(a, b), 20), warden.CodeTooLarge},
		{"a handover to another root", only(a), stranger.chain, way(a, b), warden.CodeUnauthentic},
		{"a handover with a wrong signature", only(a), b.chain, broken, warden.CodeUnauthentic},
		{"a handover by another key", only(a), b.chain, [][]byte{way(stranger, b)[0], a.issuing.Raw, a.root.Raw}, warden.CodeUnauthentic},
		{"a handover by a CA of another root", only(a), b.chain, append(way(stranger, b)[:2], a.root.Raw), warden.CodeUnauthentic},
		{"a handover by a distrusted issuer", wary, b.chain, way(a, b), warden.CodeUnauthentic},
		{"a second handover of a replaced root", lineage(id, false, a, b), stranger.chain, way(a, stranger), warden.CodeUnauthentic},
		{"an issuer with another signature", only(a), [][]byte{a.chain[0], twin(a.issuing)}, nil, ""},
		{"a distrusted issuer with another signature", wary, [][]byte{a.chain[0], twin(a.issuing)}, nil, warden.CodeRevoked},
		{"to an organisation's root and away", only(a), b.chain, way(a, ours, b), ""},
		{"another cluster under that root", only(ours), theirs.chain, nil, warden.CodeWrongCluster},
		{"a handover by that cluster", only(ours), b.chain, way(theirs, b), warden.CodeUnauthentic},
	} {
		if err := x.trust.Read(parseAll(x.chain, x.handovers)).Current(time.Now()); warden.CodeOf(err) != x.want {
			t.Errorf("%s: Current() = %v, want code %q", x.name, err, x.want)
		}
	}
	if _, behind := lineage(id, false, a, b).Handovers(ca.RootName(sha256.Sum256(b.root.Raw)), a.chain); !behind {
		t.Error("Handovers(the new root, a chain of the old one) does not say that the chain is behind")
	}
}

// TestSucceeds: a pinned key vouches for its successors, and for no key before it.
func TestSucceeds(t *testing.T) {
	e := newEra(warden.NewID())
	var keys []crypto.Signer
	var sums [][32]byte
	for i := range 4 {
		keys = append(keys, got(ca.NewKey()))
		sums = append(sums, got(ca.KeyHash(keys[i].Public())))
	}
	handovers := [][]byte{got(ca.HandOverKey(keys[0], sums[1], time.Now())), got(ca.HandOverKey(keys[1], sums[2], time.Now())), got(ca.HandOverKey(keys[2], sums[3], time.Now()))}
	handovers[2][len(handovers[2])-1] ^= 1
	shown := ca.Trust{Root: e.root}.Read(parseAll(e.chain, handovers))
	for pinned := range sums {
		for key := range sums {
			if want := key == pinned || pinned < key && key < 3; shown.Succeeds(sums[pinned:pinned+1], sums[key]) != want {
				t.Errorf("Succeeds(key %d, key %d) = %t", pinned, key, !want)
			}
		}
	}
}

// TestRenewedRoot: a root gets a new certificate for its key, and a node comes back after the old
// one has expired. Both sides accept each other.
func TestRenewedRoot(t *testing.T) {
	id, key, then := warden.NewID(), got(ca.NewKey()), time.Now().AddDate(-1, 0, 0)
	old := eraAt(id, orgRoot(key, func(c *x509.Certificate) { c.NotBefore, c.NotAfter = then, then.AddDate(0, 1, 0) }), key, then)
	renewed := eraUnder(id, orgRoot(key, nil), key)
	manager := lineage(id, true, old, renewed)
	handovers, _ := manager.Handovers(ca.RootName(sha256.Sum256(old.root.Raw)), renewed.chain)
	if err := lineage(id, false, old).Read(parseAll(renewed.chain, handovers)).Current(time.Now()); err != nil {
		t.Errorf("the node refuses the manager: %v", err)
	}
	for _, chain := range [][][]byte{old.chain, old.chain[:2]} {
		if _, err := manager.Read(parseAll(chain)).Verify(time.Now(), warden.CATTL); err != nil {
			t.Errorf("the manager refuses the node's chain of %d: %v", len(chain), err)
		}
	}
}

// A root gets a new certificate for its key that expires before a leaf does. That leaf stays under
// the old certificate.
func TestShortenedRoot(t *testing.T) {
	id, key := warden.NewID(), got(ca.NewKey())
	old := eraUnder(id, orgRoot(key, nil), key)
	short := eraUnder(id, orgRoot(key, func(c *x509.Certificate) { c.NotAfter = time.Now().Add(2 * time.Hour) }), key)
	if root := lineage(id, false, old, short).Read(parseAll(old.chain[:2])).Root; !root.Equal(old.root) {
		t.Errorf("Read(a leaf that outlives the new root) chooses the root that expires at %s, want %s", root.NotAfter, old.root.NotAfter)
	}
}

package clusterkeys

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
	"warden/store/storetest"
)

var tester = &api.Actor{Kind: "system", Name: "test"}

func (c *cluster) record() *api.Cluster { return c.store.View().Cluster() }

func (c *cluster) rotate(r *api.RotateCARequest, want warden.Code) {
	c.t.Helper()
	err := c.keys.changeCluster(c.t.Context(), tester, "update cluster", func(record *api.Cluster) error { return c.keys.NextCA(c.t.Context(), record, r, tester) })
	if warden.CodeOf(err) != want {
		c.t.Fatalf("NextCA() = %v, want code %q", err, want)
	}
}

func (c *cluster) change(f func(*api.Cluster) error) {
	c.t.Helper()
	if err := c.keys.changeCluster(c.t.Context(), tester, "update cluster", f); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) end() { storetest.Propose(c.t, c.store, EndRotation(c.store.View(), time.Now())...) }

// When a root is dropped, its distrusted issuers leave the full list. A distrusted issuer of the
// new root stays.
func TestRotationsNeverRunOut(t *testing.T) {
	c := newCluster(t)
	c.change(func(r *api.Cluster) error { r.DistrustedIssuers = make([]byte, 32*issuersMax); return nil })
	for range 3 * warden.HandoversMax {
		c.rotate(&api.RotateCARequest{}, "")
		first := must[*x509.Certificate](t)(x509.ParseCertificate(c.record().IssuingCert))
		c.change(func(r *api.Cluster) error { return nextIssuing(t.Context(), r, time.Now()) })
		c.end()
		if r := c.record(); !bytes.Equal(r.DistrustedIssuers, sum(first.Raw)) || !bytes.Equal(r.DistrustedKeys, sum(first.RawSubjectPublicKeyInfo)) || len(r.OldIssuers) != 1 {
			t.Fatalf("after a rotation %d issuers are distrusted, want the one under the new root", len(r.DistrustedIssuers)/32)
		}
	}
}

// If one root rotation replaces another, all their roots stay trusted until the last rotation ends.
// The old roots are then dropped together.
func TestSuperseded(t *testing.T) {
	c := newCluster(t)
	for range warden.HandoversMax {
		c.rotate(&api.RotateCARequest{}, "")
	}
	c.rotate(&api.RotateCARequest{}, warden.CodeTooLarge)
	during := c.record()
	c.end()
	for i := range warden.HandoversMax {
		if was, is := during.OldRoots[i].LeftNs, c.record().OldRoots[i].LeftNs; was != 0 || is == 0 {
			t.Errorf("root %d left at %d before the end, and at %d after it", i, was, is)
		}
	}
	back := api.Clone(c.record())
	back.OldRoots, back.RootRotation = during.OldRoots, during.RootRotation
	back.DistrustedIssuers = during.DistrustedIssuers
	if _, err := c.store.Propose(t.Context(), store.Command(tester, store.Put(back, back.Meta.Version))); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("bringing roots back that have left = %v", err)
	}
}

// A distrusted issuing CA is forgotten only when the root key that signed it is dropped. That key
// cannot become a root again.
func TestOldIssuersStayOut(t *testing.T) {
	c := newCluster(t)
	key := must[crypto.Signer](t)(rootKey(t.Context(), c.record()))
	sameKey := &api.RotateCARequest{Data: must[[]byte](t)(ca.MarshalKey(key))}
	c.rotate(sameKey, warden.CodeInvalid) // only a certificate that the operator brings may have it
	sameKey.RootCert = must[[]byte](t)(ca.SignRoot(c.id, key, time.Now()))
	c.rotate(sameKey, "")
	if c.end(); len(c.record().DistrustedIssuers) != 32 {
		t.Error("a new root with the same key has made the old issuing CA trusted again")
	}
	for range warden.HandoversMax + 2 {
		c.rotate(&api.RotateCARequest{}, "")
		c.end()
		c.rotate(sameKey, warden.CodeInvalid)
	}
}

// After an eviction without the root key, the issuing CA counts as exposed until it gets a key that
// the removed manager never knew.
func TestEvictionWithoutTheRoot(t *testing.T) {
	c := newCluster(t)
	key := must[crypto.Signer](t)(ca.NewKey())
	root := must[[]byte](t)(ca.SignRoot(c.id, key, time.Now()))
	signed := func() *api.RotateCARequest {
		c.change(func(r *api.Cluster) error { _, err := c.keys.RequestIssuing(r); return err })
		csr := must[*ca.CSR](t)(ca.ParseCSR(c.record().IssuingCsr))
		return &api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_FILE, RootCert: root, IssuingCert: must[[]byte](t)(ca.SignIssuing(root, key, c.id, 1, csr.Public, time.Now()))}
	}
	c.rotate(signed(), "")
	known := signed()
	if _, todo, err := c.keys.RotateKeys(t.Context(), tester, 0); err != nil || len(todo) != 1 || !c.record().IssuingExposed || len(c.record().SealedRootKey) > 0 {
		t.Fatalf("RotateKeys() = %q, %v; exposed: %t", todo, err, c.record().IssuingExposed)
	}
	c.rotate(known, warden.CodeInvalid)
	fresh := signed()
	c.rotate(known, warden.CodeInvalid)
	must[int](t)(c.keys.rotateKeyset(t.Context(), tester)) // the key that waits is sealed anew
	if c.rotate(fresh, ""); c.record().IssuingExposed {
		t.Error("a new issuing CA counts as exposed")
	}
}

package manager

import (
	"crypto"
	"crypto/x509"
	"testing"

	"warden"
	"warden/api"
	"warden/ca"
)

// A node that lets one renewal after the other be begun, and finishes none, makes a few entries in
// the log.
func TestUnfinishedRenewalsCostTheLogLittle(t *testing.T) {
	c := newCluster(t)
	worker, m := c.join(api.Role_ROLE_WORKER, "worker"), c.first.m
	renew := func() ([]byte, error) {
		key := must[crypto.Signer](t)(ca.NewKey())
		r, err := m.admission.Renew(t.Context(), worker.id, worker.identity.KeyHash, must[[]byte](t)(ca.NewCSR(key)), "test")
		if err != nil {
			return nil, err
		}
		return r.Chain[0], nil
	}
	const most = 1 + 8 // the first follows none
	before := m.store.CommitIndex()
	var last []byte
	for i := range 50 {
		leaf, err := renew()
		if i >= most {
			if warden.CodeOf(err) != warden.CodeLimited {
				t.Fatalf("renewal %d = %v, want [%s]", i, err, warden.CodeLimited)
			}
			continue
		}
		if err != nil {
			t.Fatalf("renewal %d: %v", i, err)
		}
		last = leaf
	}
	if n := m.store.CommitIndex() - before; n > 3*most {
		t.Errorf("50 renewals made %d entries in the log", n)
	}

	// The last one is still good, and who finishes is not held up.
	for i := range 2 * most {
		id := must[ca.Identity](t)(ca.Read(must[*x509.Certificate](t)(x509.ParseCertificate(last))))
		if err := m.admission.Prove(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		worker.identity = id
		var err error
		if last, err = renew(); err != nil {
			t.Fatalf("renewal after %d that were finished: %v", i+1, err)
		}
	}
}

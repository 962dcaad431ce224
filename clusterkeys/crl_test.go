package clusterkeys

import (
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// The issuing CA's list has the leaves of removed nodes, and the root's list has the replaced
// issuing CAs. Neither list has expired certificates.
func TestRevocationLists(t *testing.T) {
	serial := func(n int) []byte { return fmt.Appendf(nil, "%016d", n) }
	issued := func(n int, left time.Duration, generation uint64) *api.IssuedCertificate {
		return &api.IssuedCertificate{Serial: serial(n), NotAfterNs: time.Now().Add(left).UnixNano(), Generation: generation}
	}
	self, gone, here := storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID()), storetest.Manager(warden.NewID())
	gone.Issued = []*api.IssuedCertificate{issued(1, -time.Hour, 1), issued(2, time.Hour, 1), issued(3, time.Hour, 1)}
	here.Issued = []*api.IssuedCertificate{issued(4, time.Hour, 1)}
	c := newCluster(t, self, gone, here)
	list := func(root bool) []string {
		t.Helper()
		crl := must[*x509.RevocationList](t)(x509.ParseRevocationList(must[[]byte](t)(c.keys.RevocationList(t.Context(), root))))
		record := c.store.View().Cluster()
		issuer := must[*x509.Certificate](t)(x509.ParseCertificate(map[bool][]byte{true: record.RootCert, false: record.IssuingCert}[root]))
		if err := crl.CheckSignatureFrom(issuer); err != nil || crl.NextUpdate.Sub(crl.ThisUpdate) != warden.CRLTTL || crl.Number.Sign() <= 0 {
			t.Errorf("the list of %s: %v, good for %s, number %d", issuer.Subject, err, crl.NextUpdate.Sub(crl.ThisUpdate), crl.Number)
		}
		all := []string{}
		for _, e := range crl.RevokedCertificateEntries {
			all = append(all, string(e.SerialNumber.FillBytes(make([]byte, 16))))
			if since := time.Since(e.RevocationTime); since < 0 || since > time.Minute {
				t.Errorf("revoked %s ago", since)
			}
		}
		return all
	}
	if nodes, issuers := list(false), list(true); len(nodes)+len(issuers) > 0 {
		t.Fatalf("at first: nodes %q, issuing CAs %q", nodes, issuers)
	}
	storetest.Propose(t, c.store, store.Put(&api.Tombstone{Id: gone.Id, Hostname: gone.Hostname, Role: gone.Role, Zone: gone.Zone, Issued: []*api.IssuedCertificate{issued(9, time.Hour, 1)}}, 0), store.Delete(c.store.View().Node(gone.Id)))
	if nodes, want := list(false), []string{string(serial(2)), string(serial(3))}; !slices.Equal(nodes, want) {
		t.Errorf("after a removal: %q, want %q", nodes, want)
	}
	old := must[*x509.Certificate](t)(x509.ParseCertificate(c.store.View().Cluster().IssuingCert))
	c.keys.Resume(t.Context()) // it was a manager
	if nodes, issuers := list(false), list(true); len(nodes) != 0 || len(issuers) != 1 || issuers[0] != string(old.SerialNumber.FillBytes(make([]byte, 16))) {
		t.Errorf("under the next issuing CA: nodes %q, issuing CAs %q, want %s", nodes, issuers, old.SerialNumber)
	}
}

// BenchmarkRevocationList signs the list of 100,000 removed nodes.
func BenchmarkRevocationList(b *testing.B) {
	record, _, err := NewRecord(warden.NewID(), Maker{Now: time.Now(), LeafTTL: warden.LeafTTLDefault})
	if err != nil {
		b.Fatal(err)
	}
	record.Meta = &api.Meta{Version: 1}
	objects := []*api.Object{store.Wrap(record)}
	for i := range 100_000 {
		objects = append(objects, store.Wrap(&api.Tombstone{Id: warden.NewID(), Meta: &api.Meta{Version: 1}, Role: api.Role_ROLE_WORKER, RemovedNs: time.Now().UnixNano(),
			Issued: []*api.IssuedCertificate{{Serial: fmt.Appendf(nil, "%016d", i), NotAfterNs: time.Now().Add(time.Hour).UnixNano(), Generation: 1}}}))
	}
	keys := New(Config{NodeID: "m", Store: storetest.New(b, objects...)})
	for b.Loop() {
		list, err := keys.RevocationList(b.Context(), false)
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(len(list)), "B/list")
	}
}

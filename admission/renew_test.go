package admission_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/admission"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/join"
	"warden/store"
	"warden/store/storetest"
)

func check[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// A worker renews to the newest profile that its release accepts. If it died before its first
// session, it keeps the profile that it joined with.
func TestRenewalFitsTheReleaseOfTheWorker(t *testing.T) {
	record, _, err := clusterkeys.NewRecord(warden.NewID(), clusterkeys.Maker{Now: time.Now(), LeafTTL: warden.LeafTTLDefault})
	if err != nil {
		t.Fatal(err)
	}
	record.Meta = &api.Meta{Version: 1}
	s, self, logger := storetest.New(t, store.Wrap(record), store.Wrap(storetest.Zone(warden.DefaultZone))), warden.NewID(), slog.New(slog.DiscardHandler)
	keys := clusterkeys.New(clusterkeys.Config{NodeID: self, Store: s, Logger: logger})
	r := admission.New(admission.Config{NodeID: self, Store: s, Keys: keys, Propose: s.Propose, CatchUp: func(context.Context) error { return nil }, Logger: logger})

	// This node joins under a root that needs no DNS name. The registrar must not keep that
	// verdict.
	early, csr := storetest.Token(api.Role_ROLE_WORKER), check(ca.ParseCSR(check(ca.NewCSR(check(ca.NewKey())))))
	storetest.Propose(t, s, store.Put(early, 0))
	check(r.Admit(t.Context(), join.Admission{TokenID: early.Id, Parsed: csr, KeyHash: csr.KeyHash, Hostname: "early", IP: netip.MustParseAddr("192.0.2.2"), ApplyVersion: warden.ApplyVersion}))

	orgKey, next := check[crypto.Signer](ca.NewKey()), api.Clone(s.View().Cluster())
	org := &x509.Certificate{Subject: pkix.Name{CommonName: "Org"}, NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true}
	rotation := &api.RotateCARequest{RootCert: check(x509.CreateCertificate(rand.Reader, org, org, orgKey.Public(), orgKey)), Data: check(ca.MarshalKey(orgKey))}
	if err := keys.NextCA(t.Context(), next, rotation, nil); err != nil {
		t.Fatal(err)
	}
	storetest.Propose(t, s, store.Put(next, next.Meta.Version))
	token := storetest.Token(api.Role_ROLE_WORKER)
	storetest.Propose(t, s, append(clusterkeys.EndRotation(s.View(), time.Now()), store.Put(token, 0))...)

	for _, c := range []struct {
		version       uint32
		serves, named bool
	}{{0, false, false}, {4, true, false}, {12, true, true}, {warden.ApplyVersion, true, true}} {
		csr := check(ca.ParseCSR(check(ca.NewCSR(check(ca.NewKey())))))
		a := join.Admission{TokenID: token.Id, Parsed: csr, KeyHash: csr.KeyHash, Hostname: "w", IP: netip.MustParseAddr("192.0.2.1"),
			ApplyVersion: warden.ApplyVersion}
		id := check(r.Admit(t.Context(), a)).NodeId
		for _, d := range []*api.NodeDescription{{Hostname: "w", ApplyVersion: c.version}, nil} {
			n := api.Clone(s.View().Node(id))
			n.Description = d
			storetest.Propose(t, s, store.Put(n, n.Meta.Version))
			renewed := check(r.Renew(t.Context(), id, csr.KeyHash, check(ca.NewCSR(check(ca.NewKey()))), "it has expired"))
			leaf := check(x509.ParseCertificate(renewed.Chain[0]))
			serves, named := slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth), len(leaf.DNSNames) > 0
			if serves != c.serves || named != c.named {
				t.Errorf("Renew(version %d, description %v): serverAuth = %t, DNS name = %t", c.version, d, serves, named)
			}
		}
	}
}

func TestOnlyAManagersRenewalNotesTheGenerationOfTheDEK(t *testing.T) {
	for role, want := range map[api.Role]uint64{api.Role_ROLE_MANAGER: 7, api.Role_ROLE_WORKER: 0} {
		n := &api.Node{Role: role, KeyHash: storetest.Hash(), LeafDekGeneration: 3}
		r, proposed := withNode(t, n)
		_, err := r.Renew(t.Context(), n.Id, [32]byte(n.KeyHash), check(ca.NewCSR(check(ca.NewKey()))), "it is due")
		if len(*proposed) != 1 || (*proposed)[0].LeafDekGeneration != want {
			t.Errorf("Renew(a %s) = %v, and proposes %v, want the generation %d", role.Word(), err, *proposed, want)
		}
	}
}

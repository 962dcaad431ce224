package dispatcher_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/dispatcher"
)

// A CA that has just become valid keeps its first leaves from being backdated in full. A change of
// the lifetime renews such a leaf, and does not renew the next one.
func TestRenewAtUnderAYoungCA(t *testing.T) {
	const day = 24 * time.Hour
	born := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	template := &x509.Certificate{NotBefore: born, NotAfter: born.Add(365 * day)}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	young, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	changed := born.Add(2*time.Minute + time.Second/2)
	before, after := born.Add(time.Minute), changed.Truncate(time.Second)
	for _, c := range []struct {
		name     string
		end      time.Time
		lifetime time.Duration
		want     string
	}{
		{"the new lifetime is shorter", before.Add(90 * day), 30 * day, "ttl"},
		{"the new lifetime is longer", before.Add(90 * day), 120 * day, "ttl"},
		{"the leaf has the new lifetime", after.Add(30 * day), 30 * day, "age"},
		{"the leaf ends with its CA", template.NotAfter, 390 * day, "age"},
	} {
		node := &api.Node{Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, LeafRole: api.Role_ROLE_WORKER}
		cluster := &api.Cluster{RootCert: young, IssuingCert: young, LeafTtlNs: int64(c.lifetime), LeafTtlChangedNs: changed.UnixNano()}
		peer := dispatcher.Peer{NodeID: warden.NewID(), NotBefore: born, NotAfter: c.end}
		if at, reason := dispatcher.RenewAt(node, cluster, peer, changed); reason.Class != c.want {
			t.Errorf("RenewAt(%s) = %s, %q, want the reason %q", c.name, at, reason.Class, c.want)
		}
	}
}

package daemon

import (
	"crypto/sha256"
	"crypto/x509"
	"os"
	"path/filepath"
	"testing"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/door"
)

// wantAcceptedBy wants a client that has pinned the key of earlier to accept the running manager.
func (p *place) wantAcceptedBy(earlier autolock.Identity) {
	p.t.Helper()
	leaf := must[*x509.Certificate](p.t)(x509.ParseCertificate(earlier.Chain[0]))
	root := must[*x509.Certificate](p.t)(x509.ParseCertificate(earlier.Chain[len(earlier.Chain)-1]))
	want := door.Expect{Trust: ca.Trust{ClusterID: earlier.ClusterID, Root: root}, KeyHashes: [][32]byte{sha256.Sum256(leaf.RawSubjectPublicKeyInfo)}}
	var err error
	await(p.t, "the manager answers", func() bool {
		_, err = greet(p.t.Context(), p.cfg.Listen, nil, nil, want)
		return !api.Transient(err)
	})
	if err != nil {
		p.t.Errorf("Dial() with the manager's earlier key pinned = %v, want a connection", err)
	}
}

func TestHandoversOutliveARestart(t *testing.T) {
	t.Parallel()
	p, old, _ := newAutolocked(t)
	before := must[autolock.Identity](t)(p.read(old))
	p.start()
	if err := p.unlock(old); err != nil {
		t.Fatal(err)
	}
	p.awaitSession()
	key, to := p.newKey()
	must[*api.ChangeReply](t)(p.ctl.RotateUnlockKey(t.Context(), &api.RotateUnlockKeyRequest{UnlockRecipient: to}))
	await(t, "the node key is renewed", p.renewed)
	p.end()
	p.start()
	if err := p.unlock(key); err != nil {
		t.Fatal(err)
	}
	p.wantAcceptedBy(before)
}

func TestOnlyHandoversToTheCurrentKeyAreRead(t *testing.T) {
	p, self, dir := newPKI(t, warden.NewID()), warden.NewID(), t.TempDir()
	i := must[*identity](t)(openIdentity(dir, p.node(t, self, ca.RoleWorker), nil))
	renewAs := func(role string) {
		t.Helper()
		if _, err := i.install(&api.InstallRequest{Chain: p.chain(t, must[[]byte](t)(i.renew()), self, role),
			Lock: &api.LockState{}}, nil); err != nil {
			t.Fatal(err)
		}
	}
	restart := func(after string, want int) {
		t.Helper()
		i = must[*identity](t)(openIdentity(dir, i.id, nil))
		if got := len(i.keyHandovers()); got != want {
			t.Errorf("after %s, a restart finds %d handovers, want %d", after, got, want)
		}
	}
	for range warden.HandoversMax + 3 {
		renewAs(ca.RoleManager)
	}
	restart("many renewals", warden.HandoversMax)
	must[[][]byte](t)(i.handOver([32]byte{1}))
	restart("a crash before the key file got the next key", warden.HandoversMax)
	renewAs(ca.RoleWorker)
	renewAs(ca.RoleManager)
	restart("a demotion and a promotion", 0)
	renewAs(ca.RoleManager)
	restart("one renewal", 1)
	if err := os.Truncate(filepath.Join(dir, handoversFile), 100); err != nil {
		t.Fatal(err)
	}
	restart("damage to the file", 0)
}

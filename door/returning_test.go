package door_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/ca"
	"warden/door"
)

// An expired leaf with an unpinned key and a distrusted issuer passes only if Returning accepts the
// leaf and exempts that very issuer.
func TestReturningLeaf(t *testing.T) {
	for _, c := range []struct{ returns, exempt bool }{{true, true}, {true, false}, {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now().AddDate(0, 0, -1)
			p, l := newPKI(t, warden.NewID(), began), newPipes()
			node, _ := p.leaf(t, ca.RoleWorker, warden.NewID(), time.Hour, began)
			p.generation(t, 2, began)
			own, _ := p.leaf(t, ca.RoleManager, warden.NewID(), warden.LeafTTLDefault, time.Now())
			issuer, exempt := sha256.Sum256(node.Certificate[1]), sha256.Sum256(own.Certificate[1])
			if c.exempt {
				exempt = issuer
			}
			entered := make(chan *door.Conn, 1)
			s := door.New(door.Config{
				Certificate: func() *tls.Certificate { return own },
				Trust:       func() ca.Trust { return ca.Trust{Root: p.root, Distrusted: [][32]byte{issuer}} },
				Judge:       func(string, ca.Identity, bool) error { return nil },
				Pinned:      func(ca.Identity) bool { return false },
				Returning:   func(string, ca.Identity) ([][]byte, bool) { return [][]byte{exempt[:]}, c.returns },
				Handlers:    map[string]func(context.Context, *door.Conn){warden.DoorNode: func(_ context.Context, c *door.Conn) { entered <- c }},
			})
			go s.Serve(t.Context(), l)
			// until the door closes the connection
			shake(t, l, node, warden.DoorNode).Read(make([]byte, 1))
			if got, want := len(entered) == 1, c.returns && c.exempt; got != want {
				t.Errorf("%+v: entered = %t, want %t", c, got, want)
			}
		})
	}
}

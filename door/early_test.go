package door_test

import (
	"context"
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/ca"
	"warden/door"
)

// A leaf that is not valid yet passes only with a pinned key, where Early allows it, and only to
// renew.
func TestEarlyLeaf(t *testing.T) {
	for _, c := range []struct{ early, pinned bool }{{true, true}, {true, false}, {false, true}} {
		synctest.Test(t, func(t *testing.T) {
			p, l := newPKI(t, warden.NewID(), time.Now()), newPipes()
			own, _ := p.leaf(t, ca.RoleManager, warden.NewID(), warden.LeafTTLDefault, time.Now())
			node, _ := p.leaf(t, ca.RoleWorker, warden.NewID(), warden.LeafTTLDefault, time.Now().AddDate(1, 0, 0))
			entered := make(chan *door.Conn, 1)
			s := door.New(door.Config{
				Certificate: func() *tls.Certificate { return own },
				Trust:       func() ca.Trust { return ca.Trust{Root: p.root} },
				Judge:       func(string, ca.Identity, bool) error { return nil },
				Pinned:      func(ca.Identity) bool { return c.pinned },
				Early:       func(string, ca.Identity) bool { return c.early },
				Handlers:    map[string]func(context.Context, *door.Conn){warden.DoorNode: func(_ context.Context, c *door.Conn) { entered <- c }},
			})
			go s.Serve(t.Context(), l)
			// until the door closes the connection
			shake(t, l, node, warden.DoorNode).Read(make([]byte, 1))
			if got, want := len(entered) == 1, c.early && c.pinned; got != want {
				t.Errorf("%+v: entered = %t, want %t", c, got, want)
			} else if got && !(<-entered).Expired {
				t.Errorf("%+v: the connection is good for more than a renewal", c)
			}
		})
	}
}

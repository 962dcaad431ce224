package dispatcher_test

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/dispatcher"
	"warden/store"
	"warden/store/storetest"
)

// A node needs an approval if its leaf expired more than ExpiredKept ago. An approval counts for
// ApprovalTTL, and only for the recorded key.
func TestNeedsApproval(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	key, other := [32]byte{1}, [32]byte{2}
	for _, c := range []struct {
		what            string
		ended, approved time.Duration // ago; approved 0: never
		recorded        [32]byte
		want            bool
	}{
		{"valid", -time.Hour, 0, key, false},
		{"off over a weekend", 48 * time.Hour, 0, key, false},
		{"off for just short enough", warden.ExpiredKept, 0, key, false},
		{"off for too long", warden.ExpiredKept + time.Second, 0, key, true},
		{"approved", 2 * warden.ExpiredKept, warden.ApprovalTTL - 1, key, false},
		{"approved too long ago", 2 * warden.ExpiredKept, warden.ApprovalTTL, key, true},
		{"approved with another key", 2 * warden.ExpiredKept, time.Minute, other, true},
	} {
		n := &api.Node{KeyHash: c.recorded[:]}
		if c.approved != 0 {
			n.ApprovedNs = now.Add(-c.approved).UnixNano()
		}
		if got := dispatcher.NeedsApproval(n, dispatcher.Peer{KeyHash: key, NotAfter: now.Add(-c.ended)}, now); got != c.want {
			t.Errorf("%s: NeedsApproval = %t, want %t", c.what, got, c.want)
		}
	}
}

// TestWaitsForApproval: a node that was off for too long is told that it waits, and is asked for a
// CSR as soon as it is approved, not before.
func TestWaitsForApproval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		now := time.Now()
		m.peer.RenewOnly, m.peer.IP, m.peer.NotAfter = true, "192.0.2.7", now.Add(-warden.ExpiredKept-time.Hour)
		const wait = 20 * time.Second
		time.AfterFunc(wait, func() {
			if got := m.Waiting(); !maps.Equal(got, map[string]string{m.nodeID: "192.0.2.7"}) || len(m.Claims()) != 0 {
				t.Errorf("Waiting() = %v, Claims() = %v", got, m.Claims())
			}
			n := api.Clone(m.store.View().Node(m.nodeID))
			n.ApprovedNs = time.Now().UnixNano()
			storetest.Propose(t, m.store, store.Put(n, n.Meta.Version))
		})
		n := &node{renew: func(*api.RenewRequest) ([]byte, error) {
			if got := time.Since(now); got != wait {
				t.Errorf("asked for a CSR after %s, want %s", got, wait)
			}
			if got := m.Waiting(); len(got) != 0 {
				t.Errorf("Waiting() = %v after the approval", got)
			}
			return []byte("csr"), nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		took, err := m.serve(ctx, n)
		wantEnd(t, err, took, warden.CodeUnavailable, wait+10*time.Second)
		if !n.toldToWait.Load() {
			t.Error("the node was not told that it needs an approval")
		}
		if len(m.issued) != 1 {
			t.Errorf("issued at %v", m.issued)
		}
	})
}

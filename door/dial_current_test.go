package door_test

import (
	"crypto/tls"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/ca"
	"warden/door"
)

// A node renews its leaf while one of its dials is under way. The old key would look stolen.
func TestDialPresentsTheLeafOfTheMoment(t *testing.T) {
	w, nodeID := onLoopback(t, nil), warden.NewID()
	old, _ := w.leaf(t, ca.RoleManager, nodeID, warden.LeafTTLDefault, time.Now())
	renewed, id := w.leaf(t, ca.RoleManager, nodeID, warden.LeafTTLDefault, time.Now())
	w.record(id)
	var current atomic.Pointer[tls.Certificate]
	current.Store(old)
	w.set(func() { w.work = func() { current.Store(renewed) } })
	want := door.Expect{Trust: ca.Trust{Root: w.root}, NodeID: w.self, KeyHashes: [][32]byte{w.certID.KeyHash}}
	client, err := door.DialCurrent(t.Context(), w.addr(), warden.DoorRaft, current.Load, want)
	if err != nil {
		t.Fatal(err)
	}
	defer client.NetConn().Close()
	if got := (<-w.entered).ConnectionState().PeerCertificates[0].Raw; string(got) != string(renewed.Certificate[0]) {
		t.Error("the dial has presented the old leaf")
	}
}

// The last packet of a handshake is delayed, and the node renews its leaf meanwhile. The next dial
// with the old key begins after the renewal, so it may be a thief's.
func TestKeyReplacedDuringAHandshakeIsNoTheft(t *testing.T) {
	w, nodeID := onLoopback(t, nil), warden.NewID()
	old, oldID := w.leaf(t, ca.RoleManager, nodeID, warden.LeafTTLDefault, time.Now())
	_, renewed := w.leaf(t, ca.RoleManager, nodeID, warden.LeafTTLDefault, time.Now())
	w.record(oldID)
	w.set(func() {
		w.judge = func(_ string, id ca.Identity, _ bool) error {
			if !w.pinned(id) {
				return warden.Errorf(warden.CodeWrongKey, "", "another key")
			}
			return nil
		}
	})
	want := door.Expect{Trust: ca.Trust{Root: w.root}, NodeID: w.self, KeyHashes: [][32]byte{w.certID.KeyHash}}
	for _, code := range []warden.Code{warden.CodeUnavailable, warden.CodeWrongKey} {
		client, err := door.DialCurrent(t.Context(), w.addr(), warden.DoorRaft, func() *tls.Certificate { w.record(renewed); return old }, want)
		if err != nil {
			t.Fatal(err)
		}
		if got := (<-w.refused).err; warden.CodeOf(got) != code {
			t.Errorf("the refusal is %v, want the code %s", got, code)
		}
		client.NetConn().Close()
	}
}

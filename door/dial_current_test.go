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

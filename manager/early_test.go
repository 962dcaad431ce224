package manager

import (
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
	"warden/store/storetest"
)

// A certificate that is not yet valid by this manager's clock may pass the raft and peer doors. It
// passes the node door only if it was issued after the cluster's time, and never the control door.
func TestMayBeEarly(t *testing.T) {
	now := time.Now()
	zone := storetest.Zone(warden.DefaultZone)
	zone.Meta = &api.Meta{Version: 1, Index: 1, UpdatedNs: now.UnixNano()}
	v := storetest.New(t, store.Wrap(zone)).View()
	for _, c := range []struct {
		door   string
		issued time.Duration // after the cluster's time
		want   bool
	}{
		{warden.DoorRaft, -time.Hour, true},
		{warden.DoorPeer, -time.Hour, true},
		// this manager's clock is behind, or nobody has reset the time yet
		{warden.DoorNode, -time.Hour, false},
		{warden.DoorNode, time.Hour, true},
		{warden.DoorControl, time.Hour, false},
	} {
		if got := mayBeEarly(v, c.door, ca.Identity{NotBefore: now.Add(c.issued)}); got != c.want {
			t.Errorf("mayBeEarly(%s, %s) = %t, want %t", c.door, c.issued, got, c.want)
		}
	}
}

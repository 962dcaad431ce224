package manager

import (
	"warden"
	"warden/ca"
	"warden/store"
)

// mayBeEarly reports whether a leaf that is not valid yet passes a door, provided that a record holds
// its key. Such leaves are left behind by clocks that were ahead. Pure over the view.
//
// Managers need a leader before anybody can reset the time, so they always pass. A node passes in order
// to renew, but only if the cluster's time is before the start of its leaf. Otherwise this manager's
// own clock may be behind, and the manager would date the new leaf wrongly.
func mayBeEarly(v *store.View, door string, id ca.Identity) bool {
	switch door {
	case warden.DoorRaft, warden.DoorPeer:
		return true
	case warden.DoorNode:
		return id.NotBefore.UnixNano() > v.Time()
	}
	return false
}

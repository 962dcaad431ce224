package manager

import (
	"warden"
	"warden/ca"
	"warden/store"
)

// mayBeEarly reports whether a leaf that is not valid yet may pass a door, provided that a record
// holds its key. Such leaves were issued while clocks were ahead. The result depends only on the
// arguments.
//
// Managers always pass, because they must elect a leader before anybody can reset the time. A node
// passes in order to renew its leaf, but only if the cluster's time is before the start of that
// leaf. Otherwise this manager's own clock may be behind, and the manager would date the new leaf
// wrongly.
func mayBeEarly(v *store.View, door string, id ca.Identity) bool {
	switch door {
	case warden.DoorRaft, warden.DoorPeer:
		return true
	case warden.DoorNode:
		return id.NotBefore.UnixNano() > v.Time()
	}
	return false
}

package manager

import (
	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
)

// judge decides whether a subject with a valid chain may pass a door, or stay. Pure over the view.
//
// The raft door can't always ask for a live record, since a restarted replica is empty or stale until a leader commits: while
// the view is not fresh it refuses only what the state is sure of (a tombstone, a record that is no manager's). fresh: what
// the leader had committed a moment ago is in the view. Then it judges as the peer door does, so that a leaf that an evicted
// manager issued itself, with the CA key that it knew, opens nothing.
// Errors: CodeEvicted, CodeWrongRole, CodeWrongKey, CodeDenied.
func judge(v *store.View, name string, id ca.Identity, live, fresh bool) error {
	op := "entering " + name
	n, dead := v.Node(id.NodeID), v.Tombstone(id.NodeID)
	if name == warden.DoorControl {
		if id.Role != ca.RoleOperator {
			return warden.Errorf(warden.CodeWrongRole, op, "the certificate of a %s gives no access to the control API", id.Role)
		}
		return warden.Errorf(warden.CodeDenied, op, "no operator is known to this cluster")
	}
	if dead != nil && (name != warden.DoorNode || live || dead.LeftBehind) {
		return warden.Errorf(warden.CodeEvicted, op, "node %s was removed", id.NodeID)
	}
	switch name {
	case warden.DoorRaft, warden.DoorPeer:
		if id.Role != ca.RoleManager {
			return warden.Errorf(warden.CodeWrongRole, op, "node %s has the certificate of a %s", id.NodeID, id.Role)
		}
		if n != nil && n.EffectiveRole() != api.Role_ROLE_MANAGER {
			return warden.Errorf(warden.CodeWrongRole, op, "node %s is recorded as a worker", id.NodeID)
		}
		if name == warden.DoorPeer && n != nil && !n.WasManager { // what it is sent here could not be told from its record, where its join is taken back
			return warden.Errorf(warden.CodeDenied, op, "node %s has joined, but has not had a session yet", id.NodeID)
		}
		if name == warden.DoorRaft && !fresh {
			return nil
		}
		if n == nil {
			return warden.Errorf(warden.CodeDenied, op, "node %s has no record", id.NodeID)
		}
	case warden.DoorNode:
		if dead != nil {
			return nil // let in for one message: the order to wipe
		}
		if n == nil {
			return warden.Errorf(warden.CodeDenied, op, "node %s has no record", id.NodeID)
		}
	default:
		return warden.Errorf(warden.CodeDenied, op, "no rule for this door")
	}
	if !n.HasKey(id.KeyHash) {
		return warden.Errorf(warden.CodeWrongKey, op, "node %s presents a key that is not the recorded one", id.NodeID)
	}
	return nil
}

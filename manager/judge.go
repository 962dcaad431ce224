package manager

import (
	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
)

// judge decides whether a node with a valid chain may pass a door or, if live is set, keep its
// connection. The result depends only on the arguments. Errors: CodeEvicted, CodeWrongRole,
// CodeWrongKey, CodeDenied.
//
// fresh means that the view has everything that the leader had committed a moment ago. A restarted
// replica is empty or stale until a leader commits, so the raft door cannot always require a
// record. Without a fresh view, it refuses only nodes that have a tombstone or are recorded as
// workers. With a fresh view, it requires the recorded key, as the peer door does. An evicted
// manager therefore cannot get in with a leaf that it issued itself with the CA key.
func judge(v *store.View, name string, id ca.Identity, live, fresh bool) error {
	op := "entering " + name
	n, dead := v.Node(id.NodeID), v.Tombstone(id.NodeID)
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
		// Until its first session, a manager can withdraw its join. Its record would then not show
		// that it had received anything through this door.
		if name == warden.DoorPeer && n != nil && !n.WasManager {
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
			return nil // A removed node is let in for one message, the order to wipe itself.
		}
		if n == nil {
			return warden.Errorf(warden.CodeDenied, op, "node %s has no record", id.NodeID)
		}
		if renewedSinceBackup(v, id) {
			return nil // The node only waits for an approval.
		}
	default:
		return warden.Errorf(warden.CodeDenied, op, "no rule for this door")
	}
	if !n.HasKey(id.KeyHash) {
		return warden.Errorf(warden.CodeWrongKey, op, "node %s presents a key that is not the recorded one", id.NodeID)
	}
	return nil
}

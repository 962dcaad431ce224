package api

import "warden"

// Resealed reports whether a manager has completed the rotation of its keys. It must be sealed
// under the cluster's current keys, have nothing on disk under older keys, and have a node key of
// the current generation.
func (n *Node) Resealed(st *NodeState, c *Cluster) bool {
	return n.GetLeafDekGeneration() == c.GetDekGeneration() && len(n.GetNextKeyHash()) == 0 &&
		st.GetLockState() == "unlocked" && st.GetUnlockKeyId() == c.GetUnlockKeyId() && st.GetDekGeneration() == c.GetDekGeneration()
}

// KeyRefused reports whether the error of a call that sets an unlock key proves that the key is not
// in use. Other errors can occur after the change, so the caller must not discard the key.
func KeyRefused(err error) bool {
	switch warden.CodeOf(FromError(err)) {
	case warden.CodeInvalid, warden.CodeDenied, warden.CodeExists, warden.CodeInitialized, warden.CodeUninitialized, warden.CodeLocked, warden.CodeNotManager,
		warden.CodeUnsupported, warden.CodeTooLarge, warden.CodeNotFound, warden.CodeUsage:
		return true
	}
	return false
}

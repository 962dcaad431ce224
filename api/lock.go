package api

import (
	"crypto/sha256"
	"slices"

	"warden"
)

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

// Check checks that s is nil, or a possible record of the shares of the key with this ID. Errors:
// CodeInvalid.
func (s *KeyShares) Check(keyID string) error {
	const op = "checking the record of the shares"
	switch {
	case s == nil:
	case keyID == "" || s.KeyId != keyID:
		return warden.Errorf(warden.CodeInvalid, op, "the record belongs to another key")
	case s.Threshold < 2 || int64(s.Threshold) > int64(len(s.Digests)) || len(s.Digests) > warden.SharesMax:
		return warden.Errorf(warden.CodeInvalid, op, "want up to %d shares, and a threshold from 2 to their number", warden.SharesMax)
	case slices.ContainsFunc(s.Digests, func(digest []byte) bool { return len(digest) != sha256.Size }):
		return warden.Errorf(warden.CodeInvalid, op, "a digest must have %d bytes", sha256.Size)
	}
	return nil
}

// IsLockedWorker reports whether the daemon is a sealed worker that waits for its TPM. No unlock
// key opens such a node.
func (r *InfoReply) IsLockedWorker() bool {
	return r.GetState() == "locked" && r.GetRole() == Role_ROLE_WORKER
}

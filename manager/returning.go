package manager

import (
	"encoding/hex"
	"slices"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
)

// A restored cluster lacks the keys of the nodes that renewed their leaves after the backup. The
// node door lets such a node in, but only to wait for an approval. The results of the functions in
// this file depend only on their arguments.

// renewedSinceBackup reports whether the leaf can be a renewal that the restore has lost. A leaf
// with another role or zone does not qualify: its host would get the secrets of a zone that it has
// left, or would lose a copy of the state that is newer than the backup.
func renewedSinceBackup(v *store.View, id ca.Identity) bool {
	n := v.Node(id.NodeID)
	if !n.GetRestored() || id.Role != ca.RoleWorker || id.Zone != n.Zone {
		return false
	}
	replaced := slices.ContainsFunc(n.Issued, func(c *api.IssuedCertificate) bool { return hex.EncodeToString(c.Serial) == id.Serial })
	issuedBy := id.NotBefore.Add(warden.LeafBackdate + warden.SkewMax)
	return !replaced && issuedBy.UnixNano() >= v.Cluster().GetRestore().GetKnownNs()
}

// returning implements door.Config.Returning. The leaf may have expired while the cluster had no
// manager. It may come from the backup's issuing CA, which the restore has distrusted, but from no
// other distrusted CA, because removed managers know the keys of those.
func returning(v *store.View, door string, id ca.Identity) (exempt [][]byte, ok bool) {
	return v.Cluster().GetRestore().GetIssuerSums(), door == warden.DoorNode && renewedSinceBackup(v, id)
}

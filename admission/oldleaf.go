package admission

import (
	"crypto/x509"
	"slices"

	"warden/api"
	"warden/ca"
	"warden/internal/releases"
)

// fitToRelease leaves out of a request what the node's release refuses in its own leaf. A worker
// that waits for its upgrade would otherwise lose its session when its certificate expires. In a
// paused cluster, the managers of the cluster's old version must accept the leaf too.
//
// A node that died before its first session has not described itself. It keeps the profile of the
// leaf that it joined with.
func fitToRelease(r *ca.Request, n *api.Node, clusterVersion uint32) {
	var takesServerAuth, takesDNSName bool
	if d := n.GetDescription(); d != nil {
		release := releases.Of(min(d.GetApplyVersion(), clusterVersion))
		takesServerAuth, takesDNSName = release != "0.1", release != "0.1" && release != "0.2"
	} else if leaf, err := x509.ParseCertificate(n.GetLeaf()); err == nil {
		takesDNSName = len(leaf.DNSNames) > 0
		// A manager's leaf has this usage in every release.
		isServingWorker := n.GetLeafRole() == api.Role_ROLE_WORKER && slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		takesServerAuth = takesDNSName || isServingWorker
	}
	r.ClientOnly, r.DNSName = !takesServerAuth, r.DNSName && takesDNSName
}

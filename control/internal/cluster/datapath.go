package cluster

import (
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
)

// moveDataPath sets a new data path port in the cluster's record and starts a new tunnel epoch.
// Nodes switch to the port with their next keys. The store validates the port. Errors:
// CodeUnsupported if a node waits for an upgrade.
func moveDataPath(op string, c *api.Cluster, nodes []*api.Node, port uint32) error {
	if old := api.AwaitingUpgrade(nodes); len(old) > 0 {
		return warden.Hint(warden.Errorf(warden.CodeUnsupported, op,
			"these nodes wait for an upgrade, and may ignore the data path port: %s", report.Some(old)),
			"upgrade or remove the nodes first")
	}
	c.DataPathPort = port
	c.TunnelEpoch++
	return nil
}

// TunnelNotes names the nodes that should run tasks but cannot give them a network, and the nodes
// that listen on a port outside the cluster's data path. Pure.
func TunnelNotes(c *api.Cluster, nodes []*api.Node) (found finding.List) {
	path := api.DataPathOf(c.GetDataPathPort())
	unable := map[string][]string{} // host names by reason
	var elsewhere []string
	for _, n := range nodes {
		r := n.GetDescription().GetNetwork()
		if why := r.GetTrouble(); why != "" && len(r.GetKeys()) == 0 && n.Availability == api.Availability_AVAILABILITY_ACTIVE {
			unable[why] = append(unable[why], n.Hostname)
		}
		if slices.ContainsFunc(r.GetKeys(), func(k *api.TunnelKey) bool { return !path.Has(k.GetPort()) }) {
			elsewhere = append(elsewhere, n.Hostname)
		}
	}
	for why, names := range unable {
		slices.Sort(names)
		found.Add(finding.NoTunnel, names, why)
	}
	slices.Sort(elsewhere)
	found = report.PerNode(found.Sorted())
	found.Add(finding.TunnelMoving, path.String(), elsewhere)
	return found
}

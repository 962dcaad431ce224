package status

import (
	"slices"

	"warden/api"
	"warden/control/internal/zones"
	"warden/internal/clients/finding"
)

// managerAccess names the zones whose rules let a deployer's task reach a manager's host without an
// escape. A drained manager counts, because it may still have tasks. Pure.
func managerAccess(all []*api.Zone, managers []*api.Node) (found finding.List) {
	for _, z := range all {
		isIn := func(n *api.Node) bool { return n.Zone == z.Name || n.NextZone == z.Name }
		if z.DeployOnManagers && slices.ContainsFunc(managers, isIn) {
			found.Add(finding.ManagerAccess, z.Name, zones.WaysToHost(z))
		}
	}
	return found
}

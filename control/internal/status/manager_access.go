package status

import (
	"slices"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/taskspec"
)

// managerAccess names the zones whose rules let a deployer's task reach a manager's host without an
// escape. A drained manager counts, because it may still have tasks. Pure.
func managerAccess(zones []*api.Zone, managers []*api.Node) (found finding.List) {
	for _, z := range zones {
		isIn := func(n *api.Node) bool { return n.Zone == z.Name || n.NextZone == z.Name }
		if z.DeployOnManagers && slices.ContainsFunc(managers, isIn) {
			found.Add(finding.ManagerAccess, z.Name, waysToHost(z))
		}
	}
	return found
}

// waysToHost lists the rules that give every service of the zone access to its host. Each bind
// mount counts, because a task can write there as root, and only the admin knows what the host does
// with those files. The allowances of protected services do not count, because only admins use them.
func waysToHost(z *api.Zone) (ways []string) {
	p := z.GetTaskPolicy()
	if !api.ForbidsHostNetwork(z) {
		ways = append(ways, "the host's network")
	}
	for _, path := range p.GetBindMounts() {
		ways = append(ways, "a mount of "+path)
	}
	for _, c := range p.GetCapabilityAdd() {
		// A strict zone lists even the standard capabilities.
		if !slices.Contains(taskspec.Policy{}.Capabilities(), c) {
			ways = append(ways, "the capability "+c)
		}
	}
	for _, port := range z.HostPorts {
		ways = append(ways, "the host's port "+port.Text())
	}
	if p.GetSetuidAllowed() {
		ways = append(ways, "set-uid programs")
	}
	if p.GetHostSysAllowed() {
		ways = append(ways, "the host's /sys")
	}
	return ways
}

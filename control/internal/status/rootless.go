package status

import (
	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/placing/rootless"
)

// idleNodes names the nodes without root of which an operator may expect tasks. Pure.
func idleNodes(nodes []*api.Node) (found finding.List) {
	for _, n := range nodes {
		switch {
		case !rootless.Is(n):
		case n.DesiredRole == api.Role_ROLE_WORKER:
			found.Add(finding.RootlessWorker, n)
		case n.Availability == api.Availability_AVAILABILITY_ACTIVE:
			found.Add(finding.RootlessActive, n)
		}
	}
	return report.PerNode(found)
}

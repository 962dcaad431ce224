package status

import (
	"maps"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/store"
)

// silentServers finds each server of network shares that does not answer the node of a
// running task. states holds the states of nodes, in their order. The last report of a node that is
// not ready does not count. Pure.
func silentServers(v *store.View, nodes []*api.Node, states []*api.NodeState) (found finding.List) {
	hosts, services := map[string][]string{}, map[string][]string{} // by server
	for i, n := range nodes {
		if states[i].GetLiveness() != api.Liveness_LIVENESS_READY {
			continue
		}
		for _, t := range v.TasksByNode(n.Id) {
			if t.GetStatus().GetState() != api.TaskState_TASK_RUNNING {
				continue
			}
			for _, server := range t.Status.GetSilentServers() {
				hosts[server], services[server] = append(hosts[server], n.Hostname), append(services[server], t.ServiceName)
			}
		}
	}
	set := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	for _, server := range slices.Sorted(maps.Keys(hosts)) {
		found.Add(finding.ShareSilent, server, set(hosts[server]), set(services[server]))
	}
	return found.First(report.ProblemsMax, "and %d more share servers do not answer: see `wardenctl service ps`")
}

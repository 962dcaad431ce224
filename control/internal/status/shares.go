package status

import (
	"fmt"
	"maps"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/store"
)

// silentServers returns a line for each server of network shares that does not answer the node of a
// running task. states holds the states of nodes, in their order. The last report of a node that is
// not ready does not count. Pure.
func silentServers(v *store.View, nodes []*api.Node, states []*api.NodeState) (lines []string) {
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
	some := func(names []string) string { return report.Some(slices.Compact(slices.Sorted(slices.Values(names)))) }
	for _, server := range slices.Sorted(maps.Keys(hosts)) {
		lines = append(lines, fmt.Sprintf("the share server %s does not answer node %s, so tasks of service %s cannot use their files. "+
			"Check the server and the network path to it; the mounts resume when it is back", server, some(hosts[server]), some(services[server])))
	}
	return report.First(lines, report.ProblemsMax, "and %d more share servers do not answer: see `wardenctl service ps`")
}

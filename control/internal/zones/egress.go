package zones

import (
	"slices"
	"strings"

	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/store"
)

// egressWarnings returns the warnings for a request that changes a zone from now to next.
func egressWarnings(s *core.Call, v *store.View, now, next *api.Zone, r *api.UpdateZoneRequest) []string {
	warnings := next.TaskPolicy.EgressWarnings(next.Name, now.TaskPolicy, r)
	if !r.ChangesEgress() || !next.TaskPolicy.GetEgressListed() {
		closesIPv6 := now.TaskPolicy.GetIpv6Allowed() && (!next.TaskPolicy.GetIpv6Allowed() || len(r.EgressRemove) > 0)
		if closesIPv6 {
			warnings = append(warnings, awayNodes(s, v, next)...)
		}
		return warnings
	}
	narrows := !now.TaskPolicy.GetEgressListed() || len(r.EgressRemove) > 0
	callers := servicesWhere(v, func(sv *api.Service) bool {
		t := sv.GetSpec().GetTask()
		return narrows && t.GetZone() == next.Name && (len(t.ShareServers()) > 0 || strings.Contains(t.GetLogForward().GetDestination(), "://"))
	})
	return slices.Concat(warnings, escapes(v, next),
		report.Line("these services have shares or log servers, which need entries too. A task stops if its share lacks one: ", callers, ""),
		awayNodes(s, v, next))
}

// awayNodes warns of the nodes that a change of their zone does not reach at once.
func awayNodes(s *core.Call, v *store.View, z *api.Zone) []string {
	var away []string
	// Any manager checks plans, but only the leader knows which nodes are away.
	leads := s.Store.IsLeader()
	for _, n := range v.Nodes() {
		if leads && n.Zone == z.Name && s.Cluster.NodeStates([]string{n.Id})[0].Liveness != api.Liveness_LIVENESS_READY {
			away = append(away, n.Hostname)
		}
	}
	slices.Sort(away)
	return report.Line("these nodes keep their earlier rules until they reach a manager: ", away, "")
}

// EgressEscapes names the tasks that the egress lists of their zones do not bind. Pure.
func EgressEscapes(v *store.View) (lines []string) {
	for _, z := range v.Zones() {
		if z.GetTaskPolicy().At(v.ApplyVersion()).GetEgressListed() {
			lines = append(lines, escapes(v, z)...)
		}
	}
	return report.AtMost(lines)
}

// escapes names the services whose tasks have started where the zone's list does not bind them. It
// leaves out what an admin has allowed a protected service. It visits each task of the zone once.
func escapes(v *store.View, z *api.Zone) []string {
	var unfiltered, withEngine []string
	for _, n := range v.Nodes() {
		if n.Zone != z.Name {
			continue
		}
		for _, t := range v.TasksByNode(n.Id) {
			switch spec := t.GetSpec(); {
			case !t.Holds() || t.GetStatus().GetState() <= api.TaskState_TASK_ASSIGNED:
			case spec.SharesHostNetwork() && !api.RefusesHostNetwork(v.ApplyVersion(), z, t.ServiceName, spec):
			case z.TaskPolicy.GivesEngine(spec) && z.TaskPolicy.Protected(t.ServiceName) == nil:
				withEngine = append(withEngine, t.ServiceName)
			case spec.SharesHostNetwork() || spec.UsesEngineBridge():
				unfiltered = append(unfiltered, t.ServiceName)
			}
		}
	}
	distinct := func(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
	before := "the egress list of zone " + z.Name + " does not bind the running tasks of service "
	return slices.Concat(
		report.Line(before, distinct(unfiltered), ", which use the host network or the Docker Engine's bridge. "+
			"Run `wardenctl service update --network-add bridge SERVICE`"),
		report.Line(before, distinct(withEngine), ", which can start any container through the Docker Engine's socket. "+
			"Take that mount out of the zone's rules and out of the service"))
}

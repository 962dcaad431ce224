package status

import (
	"slices"
	"strconv"
	"time"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/store"
)

// logTroubles says where the output of tasks does not reach the destination that somebody expects.
// states holds the states of nodes, in their order. Pure.
func logTroubles(v *store.View, nodes []*api.Node, states []*api.NodeState) (found finding.List) {
	zoneDestination := func(n *api.Node) string { return v.Zone(n.Zone).GetTaskPolicy().GetLogForward() }
	// Many nodes have the same trouble, so each trouble gets one finding, which names the hosts.
	type trouble struct{ subject, detail, when string }
	failures, gaps, drivers := map[trouble][]*api.Node{}, map[trouble][]*api.Node{}, map[trouble][]*api.Node{}
	var full []string
	for i, n := range nodes {
		add := func(to map[trouble][]*api.Node, t trouble) { to[t] = append(to[t], n) }
		for _, t := range n.GetDescription().GetLogTroubles() {
			if t.GetFailure() != "" && states[i].GetLiveness() == api.Liveness_LIVENESS_READY {
				add(failures, trouble{subject: t.Destination, detail: t.Failure})
			}
			if whose := "tasks"; t.GetGapNs() != 0 {
				if t.GapService != "" {
					whose = "service " + t.GapService
				}
				add(gaps, trouble{t.Destination, whose, time.Unix(0, t.GapNs).UTC().Format("2006-01-02 15:04 UTC")})
			}
		}
		if disk := n.GetDescription().WorstDisk(); disk != nil && disk.Full() && v.Zone(n.Zone).GetTaskPolicy().HasLogDestinations() {
			full = append(full, n.Hostname)
		}
		for _, a := range n.GetDescription().GetAbilities() {
			if a.GetUnusedLogDriver() != "" && zoneDestination(n) == "" {
				add(drivers, trouble{subject: n.Zone, detail: a.UnusedLogDriver})
			}
		}
	}
	for t, on := range failures {
		found.Add(finding.LogsFailing, t.subject, strconv.Quote(t.detail), report.Hosts(on)).About[finding.Zone] = on[0].Zone
	}
	for t, on := range gaps {
		found.Add(finding.LogsGap, t.subject, t.detail, t.when, report.Hosts(on))
	}
	for t, on := range drivers {
		found.Add(finding.LogDriverUnused, strconv.Quote(t.detail), t.subject, report.Hosts(on))
	}
	slices.Sort(full)
	found.Add(finding.LogsDiskFull, full)
	found = report.PerNode(found.Sorted())
	found.Add(finding.LogsForbidden, unforwarded(v))
	return found
}

// unforwarded returns the names of the services whose zone has withdrawn their destination.
func unforwarded(v *store.View) (names []string) {
	for _, s := range v.Services() {
		t := s.GetSpec().GetTask()
		policy := v.Zone(t.GetZone()).GetTaskPolicy().For(s.GetSpec().GetName())
		if l := t.GetLogForward(); l != nil && !policy.AllowsLogDestination(l.GetDestination()) {
			names = append(names, s.GetSpec().GetName())
		}
	}
	slices.Sort(names)
	return names
}

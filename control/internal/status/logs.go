package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/shellword"
	"warden/store"
)

// reportLogs says where the output of tasks does not reach the destination that somebody expects.
// states holds the states of nodes, in their order.
func reportLogs(r report.Status, v *store.View, nodes []*api.Node, states []*api.NodeState) {
	if v.ApplyVersion() < warden.LogForwardVersion {
		return
	}
	// Many nodes have the same trouble, so each text gets one line, which names the hosts.
	failures, notes := map[string][]string{}, map[string][]string{}
	for i, n := range nodes {
		for _, t := range n.GetDescription().GetLogTroubles() {
			if t.GetFailure() != "" && states[i].GetLiveness() == api.Liveness_LIVENESS_READY {
				text := fmt.Sprintf("logs do not reach %s: %q. These nodes keep the unsent lines: ", t.GetDestination(), t.GetFailure())
				failures[text] = append(failures[text], n.Hostname)
			}
			if t.GetGapNs() != 0 {
				text := aboutGap(t)
				notes[text] = append(notes[text], n.Hostname)
			}
		}
		if disk := n.GetDescription().WorstDisk(); disk != nil && disk.Full() && v.Zone(n.Zone).GetTaskPolicy().HasLogDestinations() {
			const text = "output that does not fit on a node's disk is lost, and is not forwarded either. These nodes have a full disk: "
			notes[text] = append(notes[text], n.Hostname)
		}
		for _, a := range n.GetDescription().GetAbilities() {
			if a.GetUnusedLogDriver() != "" && v.Zone(n.Zone).GetTaskPolicy().GetLogForward() == "" {
				text := fmt.Sprintf("the Docker Engine's default log driver %q gets nothing from Warden's tasks. "+
					"Forward their output with `wardenctl zone update --log-forward DEST %s`. Nodes: ",
					a.GetUnusedLogDriver(), shellword.Quote(n.Zone))
				notes[text] = append(notes[text], n.Hostname)
			}
		}
	}
	older := lookup.OlderNodes(nodes, warden.LogForwardVersion,
		func(n *api.Node) bool { return v.Zone(n.Zone).GetTaskPolicy().GetLogForward() != "" })
	r.Unwell = slices.Concat(r.Unwell, withHosts(failures),
		report.Line("these nodes do not forward the logs of their zone until they are upgraded: ", older, ""),
		report.Line("the logs of these services are not forwarded, because their zone does not allow the destination: ", unforwarded(v),
			". Run `wardenctl service update --log-driver local`, "+
				"or allow it for every service of the zone with `wardenctl zone update --log-destination-add`"))
	r.Notes = append(r.Notes, withHosts(notes)...)
}

func aboutGap(t *api.LogTrouble) string {
	whose := "tasks"
	if t.GetGapService() != "" {
		whose = "service " + t.GetGapService()
	}
	return fmt.Sprintf("%s may lack lines of %s, as noticed at %s. Search the receiver for stream=\"gap\" to see the periods. Nodes: ",
		t.GetDestination(), whose, time.Unix(0, t.GetGapNs()).UTC().Format("2006-01-02 15:04 UTC"))
}

// withHosts returns the texts in order, each followed by its hosts.
func withHosts(hosts map[string][]string) (lines []string) {
	for _, text := range slices.Sorted(maps.Keys(hosts)) {
		lines = append(lines, text+report.Some(slices.Sorted(slices.Values(hosts[text]))))
	}
	return report.AtMost(lines)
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

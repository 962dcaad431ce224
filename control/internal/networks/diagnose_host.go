package networks

import (
	"fmt"
	"maps"
	"slices"

	"warden/api"
	"warden/control/internal/report"
)

// hostNetwork notes the services on the host network, because they reach every task of their nodes.
// It looks only at zones that also have tasks with their own network. If services are given, it
// looks only at the zones of these services.
func (d *diagnosis) hostNetwork(services []*api.Service) {
	if len(services) == 0 {
		services = d.v.Services()
	}
	exposed := map[string]bool{}
	for _, s := range services {
		if t := s.GetSpec().GetTask(); t.OwnNetwork() {
			exposed[t.GetZone()] = true
		}
	}
	names := map[string][]string{} // by zone
	for _, s := range d.v.Services() {
		if t := s.GetSpec().GetTask(); t.SharesHostNetwork() && exposed[t.GetZone()] {
			names[t.GetZone()] = append(names[t.GetZone()], s.GetSpec().GetName())
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(names)) {
		slices.Sort(names[zone])
		d.notes = append(d.notes, &api.NodeFinding{Finding: &api.NetworkFinding{Class: "host-network",
			Text: fmt.Sprintf("in zone %s, service %s uses the host network, and so reaches every task of its nodes without a shared network",
				zone, report.Some(names[zone])),
			Hint: fmt.Sprintf("run `wardenctl service update --network-add bridge %s`; "+
				"`wardenctl zone update --host-network forbid %s` refuses further such services",
				names[zone][0], zone)}})
	}
}

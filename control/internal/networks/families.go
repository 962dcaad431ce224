package networks

import (
	"maps"
	"slices"

	"warden/api"
	"warden/control/internal/report"
	"warden/internal/clients/browse"
	"warden/internal/clients/finding"
	"warden/internal/network/families"
	"warden/store"
)

// Families names the nodes whose tasks have no way out or lack IPv6, and the nodes whose programs
// tasks can call over IPv6. Its cost is linear in the nodes that each zone has as peers. Pure.
func Families(v *store.View, states []*api.NodeState) finding.List {
	d := &diagnosis{v: v, states: browse.StatesByID(states)}
	return d.families().First(familiesShown, "and %d more such lines about IPv6 and routes: see `wardenctl network check`")
}

// familiesShown keeps the status to one screen, even if each node has an address to add.
const familiesShown = 10

func (d *diagnosis) families() (found finding.List) {
	nodes, hosts := map[string][]*api.Node{}, map[string][]*api.Node{} // by zone
	var cutOff []string
	for _, n := range d.v.Nodes() {
		nodes[n.Zone] = append(nodes[n.Zone], n)
		if d.v.Zone(n.Zone) == nil || !d.hostsTasks(n) {
			continue
		}
		hosts[n.Zone] = append(hosts[n.Zone], n)
		if f := families.Of(n); f != nil && !f.RoutesIpv4 && !f.RoutesIpv6 {
			cutOff = append(cutOff, n.Hostname)
		}
	}
	slices.Sort(cutOff)
	found.Add(finding.NoWayOut, cutOff)
	zones := slices.Sorted(maps.Keys(hosts))
	for _, zone := range zones {
		found.Join(d.withoutIPv6(zone, slices.DeleteFunc(slices.Clone(hosts[zone]), (*api.Node).NeedsUpgrade)))
	}
	named := map[string]bool{}
	for _, zone := range slices.DeleteFunc(zones, d.forbidsIPv6) {
		found.Join(d.openAddresses(zone, hosts[zone], nodes, named))
	}
	return found
}

// hostsTasks reports whether a node runs tasks with a network of their own, or may get some.
func (d *diagnosis) hostsTasks(n *api.Node) bool {
	if !d.isUp(n) {
		return false
	}
	hasAddress := func(t *api.Task) bool { return t.Address != "" && t.Holds() }
	return n.Availability == api.Availability_AVAILABILITY_ACTIVE || slices.ContainsFunc(d.v.TasksByNode(n.Id), hasAddress)
}

// forbidsIPv6 reports whether the caller sees the zone, and the zone forbids IPv6.
func (d *diagnosis) forbidsIPv6(zone string) bool {
	z := d.v.Zone(zone)
	return z != nil && !z.GetTaskPolicy().At(d.v.ApplyVersion()).GetIpv6Allowed()
}

// withoutIPv6 names the hosts that need IPv6 in a zone that forbids it, and the hosts that lack
// IPv6 in a zone that allows it.
func (d *diagnosis) withoutIPv6(zone string, hosts []*api.Node) (found finding.List) {
	var only6, only4 []string
	obstructed := map[families.Obstacle][]*api.Node{}
	for _, n := range hosts {
		f := families.Of(n)
		switch obstacle := families.ObstacleOf(f); {
		case f.GetRoutesIpv6() && !f.GetRoutesIpv4() && d.forbidsIPv6(zone):
			only6 = append(only6, n.Hostname)
		case d.forbidsIPv6(zone):
		case obstacle.Reason != "":
			obstructed[obstacle] = append(obstructed[obstacle], n)
		case f.GetRoutesIpv4() && !f.GetRoutesIpv6():
			only4 = append(only4, n.Hostname)
		}
	}
	for obstacle, on := range obstructed {
		found.Add(finding.IPv6Missing, zone, report.Hosts(on), obstacle.Reason, obstacle.Remedy)
	}
	found = found.Sorted()
	slices.Sort(only6)
	slices.Sort(only4)
	found.Add(finding.IPv6Forbidden, only6, zone)
	found.Add(finding.IPv6Unrouted, zone, only4)
	return found
}

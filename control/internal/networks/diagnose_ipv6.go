package networks

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/network/families"
	"warden/internal/network/ipv6"
)

func allowIPv6(zone string) string {
	return "to allow IPv6, which opens all published ports of the zone to IPv6 clients, run `wardenctl zone update --ipv6 allow " + zone + "`"
}

// whyNoIPv6 says why no task of a service has IPv6, on whichever node it runs. It returns "" if the
// tasks can have IPv6.
func (d *diagnosis) whyNoIPv6(s *api.Service) (why, hint string) {
	t, name := s.GetSpec().GetTask(), s.GetSpec().GetName()
	if d.forbidsIPv6(t.GetZone()) {
		return "its tasks have no IPv6, because zone " + t.GetZone() + " forbids it", allowIPv6(t.GetZone())
	}
	for _, id := range t.NetworkIDs() {
		if n := d.v.Network(id); n.GetMtu() >= api.MinMTU && n.GetMtu() < ipv6.MinMTU {
			return fmt.Sprintf("its tasks have no IPv6, because network %s has an MTU below %d", n.Name, ipv6.MinMTU),
				"use a network with a larger MTU"
		}
	}
	if key := ipv6.DisabledBy(t.GetContainer().GetSysctls()); key != "" {
		return "its tasks have no IPv6, because it sets " + key, "`wardenctl service update --sysctl-rm " + key + " " + name + "`"
	}
	return "", ""
}

// reporterOf returns a node that reports the IPv6 address, if one of the callers believes it.
func (d *diagnosis) reporterOf(a netip.Addr, callers []*api.Task) *api.Node {
	believes := func(t *api.Task) bool { return ipv6.SharesLink(a, ownIPs(d.v.Node(t.NodeId))) }
	if !slices.ContainsFunc(callers, believes) {
		return nil
	}
	for _, n := range d.v.Nodes() {
		if slices.Contains(families.IPs(families.Of(n)), a) {
			return n
		}
	}
	return nil
}

// reachesPort reports whether all callers reach a published port at an IPv6 address of node n. On
// other nodes than their own, tasks reach only ingress ports, and only in their own zone.
func reachesPort(zone string, callers []*api.Task, n *api.Node, at netip.Addr, p *api.PortConfig) bool {
	isElsewhere := slices.ContainsFunc(callers, func(t *api.Task) bool { return t.NodeId != n.Id })
	isIngress := p.Mode != api.PublishMode_PUBLISH_HOST
	isKnown := slices.Contains(knownIPs(n), at)
	return n.Zone == zone && (!isElsewhere || (isIngress && isKnown))
}

// orAddAddress continues a hint with the command that makes managers know the address at, if tasks
// would then reach the port there.
func orAddAddress(zone string, n *api.Node, at netip.Addr, p *api.PortConfig) string {
	if n.Zone != zone || p.Mode == api.PublishMode_PUBLISH_HOST {
		return ""
	}
	return "; or run `wardenctl node update --address-add " + at.String() + " " + n.Hostname + "`"
}

// lacksDefaultRoute reports whether a node says that it has no default route in the family of to.
func lacksDefaultRoute(n *api.Node, to netip.Addr) bool {
	f := families.Of(n)
	if to.Is4() {
		return f != nil && !f.RoutesIpv4
	}
	return f != nil && !f.RoutesIpv6
}

// familyNotes adds what the status says about routes and IPv6, and names the zones in which no
// published port answers IPv6 clients.
func (d *diagnosis) familyNotes() {
	d.onlyIPv4(d.v.Services()...)
	for _, f := range d.families().First(findingsMax, "and %d more such lines") {
		d.notes = append(d.notes, &api.NodeFinding{Finding: &api.NetworkFinding{Class: f.Code, Text: f.Text, Hint: strings.TrimLeft(f.Advice, ".; ")}})
	}
}

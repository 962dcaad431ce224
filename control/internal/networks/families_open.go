package networks

import (
	"net/netip"
	"slices"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/network/egress"
	"warden/internal/network/families"
	"warden/internal/network/ipv6"
	"warden/internal/placing/rootless"
)

// openAddresses names the IPv6 addresses of peers at which the tasks on a zone's hosts can call the
// peers' programs. nodes has all nodes by zone. It skips the addresses in named, and adds to named
// each address that it reports.
func (d *diagnosis) openAddresses(zone string, hosts []*api.Node, nodes map[string][]*api.Node, named map[string]bool) (found finding.List) {
	callers, links := countLinks(hosts)
	prefixes := reachable(d.v.Zone(zone).GetTaskPolicy())
	if callers == 0 || len(prefixes) == 0 {
		return nil
	}
	list := egress.New(true, prefixes)
	var silent []string
	for _, peerZone := range d.peerZones(zone) {
		for _, n := range nodes[peerZone] {
			hasAdded := slices.ContainsFunc(families.Parse(n.AddedIps...), netip.Addr.Is6)
			if rootless.Is(n) && !hasAdded {
				silent = append(silent, n.Hostname)
			}
			for _, a := range families.IPs(families.Of(n)) {
				isRefused := links[ipv6.LinkOf(a)] == callers || slices.Contains(knownIPs(n), a)
				isAllowed := list.Allows(egress.Host(a)) && !ipv6.IsClosed(a)
				if isAllowed && !isRefused && !named[a.String()] {
					named[a.String()] = true
					found.Add(finding.AddressOpen, n, zone, a)
				}
			}
		}
	}
	found = found.Sorted()
	slices.Sort(silent)
	found.Add(finding.AddressesUnknown, zone, silent)
	return found
}

// countLinks returns the number of hosts whose tasks have IPv6, and how many of them have an
// address on each link. It answers ipv6.SharesLink for all hosts at once.
func countLinks(hosts []*api.Node) (callers int, links map[netip.Prefix]int) {
	links = map[netip.Prefix]int{}
	for _, n := range hosts {
		if len(families.Of(n).GetIpv6Ips()) == 0 || families.ObstacleOf(families.Of(n)).Reason != "" {
			continue
		}
		callers++
		own := map[netip.Prefix]bool{}
		for _, a := range ownIPs(n) {
			own[ipv6.LinkOf(a)] = true
		}
		for link := range own {
			links[link]++
		}
	}
	return callers, links
}

// reachable returns the IPv6 prefixes in which the tasks of a zone may call at least one port.
func reachable(p *api.TaskPolicy) (prefixes []string) {
	hosts, ranges := egress.ForIPv6(p.GetEgressListed(), p.GetEgressAllowed()).DisjointIPv6()
	for _, r := range ranges {
		hosts = append(hosts, r.Prefix)
	}
	for _, prefix := range hosts {
		prefixes = append(prefixes, prefix.String())
	}
	return prefixes
}

// knownIPs returns the addresses at which managers know a node.
func knownIPs(n *api.Node) []netip.Addr {
	advertised, _ := netip.ParseAddrPort(n.GetAddress())
	return append(families.Parse(n.GetAddedIps()...), families.Parse(n.GetIp(), advertised.Addr().String(), n.GetNetwork().GetAddress())...)
}

// ownIPs returns the known and the reported addresses of a node. The node passes these to
// ipv6.SharesLink to decide whether it believes the report of another node.
func ownIPs(n *api.Node) []netip.Addr { return append(knownIPs(n), families.IPs(families.Of(n))...) }

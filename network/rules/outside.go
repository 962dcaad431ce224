package rules

import (
	"maps"
	"net/netip"

	"warden/api"
	"warden/internal/network/egress"
	"warden/internal/network/ipv6"
)

// A zone's egress list becomes the elements of two sets. setOutsideHosts has the addresses with all
// protocols and ports, and setOutsidePorts has the rest. In a single set, each such address would
// have to be cut around every port that the list allows for a wider prefix. An open zone has one
// element for all addresses, so the chains are the same in every zone. Empty sets allow nothing.
//
// Only the first packet of a connection is looked up, so the length of the list does not affect the
// throughput. The cutter ends the connections that a change forbids. The next packet of such a
// connection then counts as the first one, and is refused.

// limitEgress sets the zone's egress list.
func (h *Host) limitEgress(s *api.NetworkSettings) {
	h.egress[v4] = s.EgressList()
	prefixes, rules := h.egress[v4].Disjoint()
	ports := map[key]value{}
	for _, r := range rules {
		ports[key{of4(r.Prefix.Addr()), uint32(r.Protocol), uint32(r.First)}] = value{of4(lastOf(r.Prefix)), uint32(r.Last)}
	}
	h.elements.replace(setOutsideHosts, rangeElements(prefixes))
	h.elements.replace(setOutsidePorts, ports)
	if !s.GetIpv6Allowed() {
		return
	}
	h.egress[v6] = egress.ForIPv6(s.GetEgressListed(), s.GetEgressAllowed())
	prefixes, rules = h.egress[v6].DisjointIPv6()
	ports6 := wideSet{}
	for _, r := range rules {
		first := wideKey(r.Prefix.Addr(), uint32(r.Protocol), uint32(r.First))
		last := wideKey(lastOf(r.Prefix), uint32(r.Protocol), uint32(r.Last))
		ports6[wideElement{key: first, end: last}] = true
	}
	h.elements.replaceWide(setOutsideHosts, wideRanges(prefixes))
	h.elements.replaceWide(setOutsidePorts, ports6)
}

// closedPrefixes returns the outside addresses that no egress list opens.
func (v family) closedPrefixes() []netip.Prefix { return pick(v, closedIPv4, ipv6.Closed) }

var closedIPv4 = []netip.Prefix{netip.MustParsePrefix("169.254.0.0/16")}

// replace sets the whole content of a set.
func (e *elements) replace(set int, next map[key]value) {
	if maps.Equal(e.has[set], next) {
		return
	}
	for k := range e.has[set] {
		e.del(set, k)
	}
	for k, v := range next {
		e.put(set, k, v)
	}
}

// isForbidden reports whether a local task has opened a connection to an outside address that the
// egress list does not allow. Like the chain outside, it looks at the destination after NAT. host
// has the addresses of the host. The caller holds h.mu.
func (h *Host) isForbidden(f connection, host hostSet) bool {
	if !h.isLocal(f.from) || host[f.to] || h.inPools(f.to) {
		return false
	}
	return !h.egress[f.family].Allows(egress.Call(netip.AddrPortFrom(f.to, uint16(f.toPort)), egress.Protocol(f.protocol)))
}

package rules

import (
	"maps"
	"net/netip"

	"warden/internal/network/egress"
)

// A zone's egress list becomes the elements of two sets. setOutsideHosts has the addresses with all
// protocols and ports, and setOutsidePorts has the rest. In a single set, each such address would
// have to be cut around every port that the list allows for a wider prefix. An open zone has one
// element for all addresses, so the chains are the same in every zone. Empty sets allow nothing.
//
// Only the first packet of a connection is looked up, so the length of the list does not affect the
// throughput. The cutter ends the connections that a change forbids. The next packet of such a
// connection then counts as the first one, and is refused.

// limitEgress sets the zone's egress list. A nil list opens the zone.
func (h *Host) limitEgress(list *egress.List) {
	h.egress = list
	prefixes, rules := list.Disjoint()
	hosts, ports := map[key]value{}, map[key]value{}
	for first, behind := range ranges(prefixes) {
		if hosts[key{first, 0}] = (value{}); behind != 0 {
			hosts[key{behind, 1}] = value{}
		}
	}
	for _, r := range rules {
		first := of4(r.Prefix.Addr())
		last := first | ^uint32(0)>>r.Prefix.Bits()
		ports[key{first, uint32(r.Protocol), uint32(r.First)}] = value{last, uint32(r.Last)}
	}
	h.elements.replace(setOutsideHosts, hosts)
	h.elements.replace(setOutsidePorts, ports)
}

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
func (h *Host) isForbidden(f connection, host map[uint32]bool) bool {
	if h.egress == nil || !h.isLocal(f.from) || host[f.to] || h.inPools(f.to) {
		return false
	}
	return !h.egress.Allows(egress.Call(netip.AddrPortFrom(to4(f.to), uint16(f.toPort)), egress.Protocol(f.protocol)))
}

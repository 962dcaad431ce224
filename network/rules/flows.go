package rules

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden/api"
	"warden/internal/netdump"
	"warden/internal/network/ipv6"
)

// The kernel chooses the destination of a flow once, for its first packet. A TCP client that is
// refused opens another connection. A UDP client keeps its socket, and each datagram keeps the
// kernel's entry alive, even an entry that leads to no task. So whenever the rules for UDP change,
// the cutter ends the flows that contradict the rules. The next datagram begins a new flow.

// redirects reports whether the pending changes of the sets can make a flow stale. It need not
// notice a task that ends or stops being ready, because the cutter gets the address of such a task.
func (e *elements) redirects() bool {
	for r, before := range e.changed {
		v, is := e.has[r.set][r.key]
		switch r.set % setsCount {
		case setPortTasks, setTaken, setHostMode:
			if r.key[0] == unix.IPPROTO_UDP && (is != before.is || v != before.value) {
				return true
			}
		case setOutsideHosts, setOutsidePorts:
			return true
		case setVirtual, setTakenAt, setHostPorts, setSources, setOwnIPs, setZoneNodes, setNodeGateways:
			if is != before.is || r.set == setNodeGateways && v != before.value {
				return true
			}
		}
	}
	return len(e.changedWide) > 0
}

// hostSet holds the addresses of the host.
type hostSet map[netip.Addr]bool

// hostAddresses returns the addresses of the calling thread's network namespace.
func hostAddresses() (hostSet, error) {
	all, err := netdump.Whole(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err = ignore(err, netlink.ErrDumpInterrupted); err != nil {
		return nil, fmt.Errorf("listing the host's addresses: %w", err)
	}
	host := hostSet{}
	for _, a := range all {
		if ip, ok := netip.AddrFromSlice(a.IP); ok {
			host[ip.Unmap()] = true
		}
	}
	return host, nil
}

// isStale reports whether a flow contradicts the rules. host has the addresses of the host. A flow
// of any protocol is stale if the egress list forbids it. So is a barred flow that the rules allow.
// Apart from that, only UDP flows that concern a virtual IP, a published port or another node can
// be stale.
func (h *Host) isStale(f connection, host hostSet) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f.family == v6 && !h.filter.hasIPv6 {
		return f.from.Is4() || f.to.Is4() // one end is a task
	}
	if f.mark == markBarred && host[f.to] && h.inPools(f.from) && h.allowsInput(f) {
		return true // the zone has opened the port meanwhile
	}
	if forbidden := h.isForbidden(f, host); forbidden || f.protocol != unix.IPPROTO_UDP {
		return forbidden
	}
	c, v := h.cluster, f.family
	if service, ok := c.virtuals[of4(f.called)]; ok {
		return c.known[of4(f.to)].service != service
	}
	called := key{unix.IPPROTO_UDP, f.calledPort}
	switch {
	case f.mark == markPort:
		return !h.answersHere(f, host) || !c.mayKeep(v, called, of4(f.to), f.toPort) || h.hidesWrongly(f, host)
	case h.answersHere(f, host) && c.answering[v.port(called)] != nil:
		return true // the flow began before the port led to a task
	case f.called != f.to && h.inPools(f.to) && (h.inPools(f.from) || h.inPools(f.called)):
		// the virtual IP or the node is gone
		return h.elements.has[setNodeGateways][key{of4(f.called)}] != value{of4(f.to)}
	}
	// A program on the host may have sent datagrams from the port before a service published it.
	// The kernel then treats datagrams from that program's peer as replies, and does not redirect
	// them.
	back := key{unix.IPPROTO_UDP, f.seenPort}
	isFromPort := host[f.seenAs] && !host[f.to] && c.answering[v.port(back)] != nil
	return isFromPort && !h.isTaken(f.seenAs, back) && !c.mayKeep(v, back, of4(f.from), f.fromPort)
}

// answersHere reports whether this node's published ports apply to a flow. It mirrors the chains
// services and services_host of the ruleset.
func (h *Host) answersHere(f connection, host hostSet) bool {
	v, called := f.family, key{unix.IPPROTO_UDP, f.calledPort}
	switch {
	case v == v6 && !f.called.IsGlobalUnicast():
		return false
	case !h.isLocal(f.from):
		return host[f.called] && !h.isTaken(f.called, called)
	case h.isInternal(f.from), host[f.called] && h.has(v.content(setTaken), called) && h.has(setHostPorts, called):
		return false
	}
	isIngressOfZone := h.hasHost(setZoneNodes, f.called) && !h.has(v.content(setHostMode), called)
	return host[f.called] || h.hasHost(setOwnIPs, f.called) || isIngressOfZone
}

// mayKeep reports whether a flow to a published port may stay with a task. A task that is about to
// stop keeps its flows, as it keeps its TCP connections.
func (c *cluster) mayKeep(v family, at key, address, target uint32) bool {
	if p := c.answering[v.port(at)]; p != nil && p.targets[address] == target {
		return true
	}
	t, isKnown := c.known[address]
	return isKnown && !t.ready && slices.ContainsFunc(c.portsOf(t.service), func(p *api.PortConfig) bool {
		return published(p) == at && p.GetTarget() == target
	})
}

// hidesWrongly reports whether a flow to a published port has the wrong source NAT, because its
// sender has become a node or has stopped being one. Datagrams from a node are forwarded with this
// node's address as their source, while an outside client keeps its own address. Datagrams with the
// wrong source are dropped on their way.
func (h *Host) hidesWrongly(f connection, host hostSet) bool {
	isHidden := f.seenAs == to4(h.own.address) || f.seenAs == ipv6.Hidden || (h.cfg.Signed && f.seenAs == hidden)
	return !host[f.from] && !h.inPools(f.from) && h.hasHost(setSources, f.from) != isHidden
}

func (h *Host) has(set int, k key) bool {
	_, ok := h.elements.has[set][k]
	return ok
}

// hasHost reports whether a set holds an address outside the cluster. Pass a protocol and a port
// if the set's keys have them.
func (h *Host) hasHost(set int, a netip.Addr, protocolAndPort ...uint32) bool {
	if a.Is6() {
		return h.elements.wide[set][wideElement{key: wideKey(a, protocolAndPort...)}]
	}
	k := key{of4(a)}
	copy(k[1:], protocolAndPort)
	return h.has(set, k)
}

func (h *Host) inPools(a netip.Addr) bool { return contains(h.routes.pools, a) }

func contains(prefixes []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
}

package rules

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"warden/api"
)

// The ruleset checks only the first packet of a connection. A connection may have begun while the
// table was missing, or while an outdated copy from a saved ruleset stood in for it. So after each
// load of the table, the cutter ends the connections that the rules would refuse.
//
// This file mirrors the chains input and forward, without the rules that check every packet.
// TestPaths and TestForbiddenConnectionsEndWithTheReload compare its verdicts with the kernel's.

// isRefused reports whether the rules would refuse a connection if it began now. host has the
// addresses of the host.
func (h *Host) isRefused(f connection, host hostSet) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case host[f.from], f.isExpected:
		return false
	case host[f.to]:
		return !h.allowsInput(f)
	}
	return !h.allowsForward(f, host) && !h.awaitsOrders(f.from) && !h.awaitsOrders(f.to)
}

// allowsInput mirrors the chain input.
func (h *Host) allowsInput(f connection) bool {
	switch {
	case h.isLocal(f.from):
		return h.has(setHostPorts, key{uint32(f.protocol), f.toPort})
	case h.isRemote(f.from):
		return f.protocol == unix.IPPROTO_ICMP && h.has(setGateways, key{of4(f.from)})
	}
	return true
}

// allowsForward mirrors the chain forward, and the chains that it calls.
func (h *Host) allowsForward(f connection, host hostSet) bool {
	isInternal := h.isInternal(f.from)
	switch {
	case h.callsPort(f, host):
		return !isInternal
	case h.isLocal(f.to):
		isPassed := f.mark&markMask == markPassed || h.has(setGateways, key{of4(f.from)})
		return isPassed && h.has(setPublished, key{of4(f.to), uint32(f.protocol), f.toPort}) || h.sharesNetwork(f.family, f.to, f.from)
	case !h.isLocal(f.from):
		return !h.isRemote(f.from) && !h.isRemote(f.to)
	case h.inPools(f.to):
		callsNode := f.called != f.to && h.has(setGateways, key{of4(f.to)})
		return (callsNode && !isInternal) || h.sharesNetwork(f.family, f.from, f.to)
	}
	isClosed := h.hasHost(setNodes, f.to) || contains(f.family.closedPrefixes(), f.to)
	return !isInternal && !isClosed && !h.isForbidden(f, host)
}

// callsPort reports whether a published port led a connection to a task whose service still
// publishes that port. The task need not be ready.
func (h *Host) callsPort(f connection, host hostSet) bool {
	if f.called == f.to || h.inPools(f.called) && !host[f.called] {
		return false
	}
	c, called := h.cluster, key{uint32(f.protocol), f.calledPort}
	service := cmp.Or(c.known[of4(f.to)].service, c.unlisted[of4(f.to)])
	return slices.ContainsFunc(c.portsOf(service), func(p *api.PortConfig) bool {
		return published(p) == called && p.GetTarget() == f.toPort
	})
}

// sharesNetwork reports whether other is a member of a network of the local task. Networks carry
// only IPv4.
func (h *Host) sharesNetwork(v family, task, other netip.Addr) bool {
	if v == v6 {
		return false
	}
	for i := uint32(0); ; i++ {
		network, ok := h.elements.has[setNetworks][key{of4(task), i}]
		if !ok || h.has(setMembers, key{network[0], of4(other)}) {
			return ok
		}
	}
}

// isLocal reports whether a task of this node has the address.
func (h *Host) isLocal(a netip.Addr) bool { return h.has(setSelf, key{of4(a), of4(a)}) }

func (h *Host) isInternal(a netip.Addr) bool { return h.has(setInternal, key{of4(a)}) }

// isRemote reports whether the address lies behind a tunnel. Other addresses in the pools may
// belong to a LAN of the host.
func (h *Host) isRemote(address netip.Addr) bool {
	return h.inPools(address) && anyPrefix(of4(address), func(p netip.Prefix) bool {
		return strings.HasPrefix(h.routes.has[route{tableNodes, p}].device, tunnels[:3])
	})
}

// awaitsOrders reports whether the address belongs to a task that an earlier process of a guarded
// node attached. The task's networks are unknown, so its connections are judged after Attach.
func (h *Host) awaitsOrders(address netip.Addr) bool {
	if !h.cfg.Signed || !h.isLocal(address) {
		return false
	}
	for _, l := range h.cluster.locals {
		if l.address == of4(address) {
			return l.netns == ""
		}
	}
	return false
}

package rules

import (
	"net/netip"
	"slices"

	"warden/api"
	"warden/internal/network/families"
	"warden/internal/network/ipv6"
	"warden/network"
)

// applyNodesIPv6 fills the sets that hold the addresses of nodes in IPv6. It reads all peers, so
// call it only if movesAddresses is true.
func (h *Host) applyNodesIPv6(s *network.State) {
	peers := s.Peers().Peers
	nodes, sources, ownIPs, zoneNodes := wideSet{}, wideSet{}, wideSet{}, wideSet{}
	var own []netip.Addr
	for _, p := range peers {
		if p.GetNumber() == h.own.number {
			own = families.Parse(slices.Concat(p.GetIps(), p.GetSaidIps())...)
		}
	}
	for _, a := range own {
		nodes.add(reachedAt(a))
	}
	for _, p := range peers {
		for _, a := range families.Parse(p.GetIps()...) {
			nodes.add(reachedAt(a))
			if a.Is4() {
				continue
			}
			sources.add(a)
			if p.GetNumber() == h.own.number {
				ownIPs.add(a)
			} else if p.GetZone() == h.own.zone || p.GetZone() == "" {
				zoneNodes.add(a)
			}
		}
		for _, a := range slices.DeleteFunc(families.Parse(p.GetSaidIps()...), netip.Addr.Is4) {
			sources.add(a)
			if ipv6.SharesLink(a, own) {
				nodes.add(a)
			}
		}
	}
	h.elements.replaceWide(setNodes, nodes)
	h.elements.replaceWide(setSources, sources)
	h.elements.replaceWide(setOwnIPs, ownIPs)
	h.elements.replaceWide(setZoneNodes, zoneNodes)
}

// movesAddresses reports whether the changed peers have other addresses than before. Call it before
// apply.
func (n *nodeCalls) movesAddresses(s *network.State, changed []network.Entry) bool {
	return slices.ContainsFunc(changed, func(e network.Entry) bool {
		return !sameAddresses(n.peers[e.ID], s.Peers().Peers[e.ID])
	})
}

func sameAddresses(a, b *api.NetworkPeer) bool {
	isSameNode := a.GetNumber() == b.GetNumber() && a.GetZone() == b.GetZone()
	return isSameNode && slices.Equal(a.GetIps(), b.GetIps()) && slices.Equal(a.GetSaidIps(), b.GetSaidIps())
}

// reachedAt returns the address at which an IPv6 packet reaches a host.
func reachedAt(a netip.Addr) netip.Addr {
	if a.Is6() {
		return a
	}
	return ipv6.EmbedAddr(ipv6.NAT64, a)
}

package rules

import "net/netip"

// Connections outlive the network process. This file handles those that an earlier process left.

// cutLeftovers ends the connections of each address in the node's blocks that no task uses. An
// earlier process may have died before it could end them, and the next task with such an address
// would inherit them.
func (h *Host) cutLeftovers() {
	gone := map[uint32]bool{}
	// If the table cannot be read, no address is known to have connections.
	_ = inside(h.cfg.Netns, func() error {
		return connections(func(c connection) {
			for _, address := range [...]uint32{of4(c.from), of4(c.to)} {
				if h.inBlocks(address) {
					gone[address] = true
				}
			}
		})
	})
	delete(gone, h.own.address)
	for _, l := range h.cluster.locals {
		delete(gone, l.address)
	}
	_ = h.cutter.cutNow(gone) // Mend repeats a failed cut, and reports it.
}

// adoptConnections reads the conntrack table after a restart or a change of settings. It cuts the
// connections to tasks whose node has left. It remembers the tasks outside the subset, so that
// their connections can be cut later.
func (h *Host) adoptConnections() {
	c, services := h.cluster, map[key]string{}
	for service := range c.subsets {
		for _, p := range c.portsOf(service) {
			services[published(p)] = service
		}
	}
	ofPeers := map[netip.Prefix]bool{}
	for _, p := range h.peers {
		ofPeers[netip.PrefixFrom(to4(p.address), 32)] = true
		for _, block := range p.blocks {
			ofPeers[block] = true
		}
	}
	// If the table cannot be read, the clients of a removed node time out.
	_ = inside(h.cfg.Netns, func() error {
		return connections(func(f connection) {
			to := of4(f.to)
			callsService := f.mark == markPort || c.virtuals[of4(f.called)] != ""
			switch service := services[key{uint32(f.protocol), f.calledPort}]; {
			case f.called == f.to || !h.inPools(f.to) || !callsService:
				// Warden did not redirect this connection.
			case h.inBlocks(to) || to == h.own.address: // The task is on this node.
			case c.known[to].scopes == 0 && !anyPrefix(to, func(p netip.Prefix) bool { return ofPeers[p] }):
				c.gone[to] = true
			case service != "" && f.mark == markPort:
				c.unlisted[to] = service
			}
		})
	})
	for _, t := range c.tasks[c.ports] {
		delete(c.unlisted, t.address)
	}
}

package rules

import (
	"net/netip"
	"slices"

	"warden/network"
)

// For the published ports of a large service, a node hears only of a subset of the tasks. A task
// can leave that subset and keep running, so its TCP connections stay. When the task ends, its own
// node resets them. If that node dies, the clients time out. Its UDP flows move to another task at
// once, because they would not notice that the task has ended.

// subsetState is what a cluster remembers about subsets.
type subsetState struct {
	subsets  map[string]uint32 // by service ID: ServiceEndpoint.subsets, if it is not 0
	unlisted map[uint32]string // by address: the service of each task that has left the subset
	recheck  bool              // a task has left the subset since the last commit
}

// mayStillRun reports whether a task that has left a scope may only be outside the node's subset.
func (c *cluster) mayStillRun(s *network.State, e network.Entry, t task) bool {
	subsets := s.Ports().Services[t.service].GetSubsets()
	switch {
	case subsets == 0 || !c.routes.leadsToPeer(t.address):
		return false
	case e.Scope != c.ports: // A network lists all its tasks, as long as the node follows it.
		return c.unlisted[t.address] == t.service && s.Scopes[e.Scope] == nil
	}
	// A task that is not ready leaves its subset only when the number of subsets changes.
	return t.ready || subsets != c.subsets[t.service]
}

// unlist keeps the connections of the addresses in left, unless another scope shows that their
// tasks have ended.
func (c *cluster) unlist(left map[uint32]string, ended []uint32) {
	for _, address := range ended {
		delete(left, address)
		delete(c.unlisted, address)
	}
	for address, service := range left {
		delete(c.gone, address)
		c.unlisted[address], c.recheck = service, true
	}
}

// noteSubsets remembers the number of subsets of each changed service.
func (c *cluster) noteSubsets(s *network.State, changed []network.Entry) {
	for _, e := range changed {
		if c.subsets[e.ID] = s.Ports().Services[e.ID].GetSubsets(); c.subsets[e.ID] == 0 {
			delete(c.subsets, e.ID)
		}
	}
}

// cutUnlisted ends the connections of the unlisted tasks whose node or published ports are gone.
func (c *cluster) cutUnlisted(s *network.State, d network.Delta) {
	peers, services := s.Peers().Peers, s.Ports().Services
	if !slices.ContainsFunc(d.Peers, func(e network.Entry) bool { return peers[e.ID] == nil }) &&
		!slices.ContainsFunc(d.Services, func(e network.Entry) bool { return e.Scope == c.ports && services[e.ID] == nil }) {
		return
	}
	for address, service := range c.unlisted {
		if c.known[address].scopes == 0 && (services[service] == nil || !c.routes.leadsToPeer(address)) {
			delete(c.unlisted, address)
			c.gone[address] = true
		}
	}
}

// leadsToPeer reports whether the address is in a block of another node.
func (r *routes) leadsToPeer(address uint32) bool {
	return anyPrefix(address, func(p netip.Prefix) bool { return r.has[route{tablePass, p}].via.IsValid() })
}

// anyPrefix reports whether f is true for a prefix that contains the address.
func anyPrefix(address uint32, f func(netip.Prefix) bool) bool {
	for bits := 32; bits > 0; bits-- {
		if f(netip.PrefixFrom(to4(address), bits).Masked()) {
			return true
		}
	}
	return false
}

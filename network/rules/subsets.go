package rules

import (
	"net/netip"
	"slices"

	"warden/network"
)

// For the published ports of a large service, a node hears only of a subset of the tasks. A task
// can leave that subset and keep running, so its TCP connections stay. When the task ends, its own
// node resets them. Its UDP flows move to another task at once, because they would not notice that
// the task has ended.

// subsetState is what a cluster remembers about subsets.
type subsetState struct {
	subsets  map[string]uint32 // by service ID: ServiceEndpoint.subsets, if it is not 0
	unlisted map[uint32]bool   // the addresses of tasks that have left the subset
	recheck  bool              // a task has left the subset since the last commit
}

// mayStillRun reports whether a task that has left a scope may only be outside the node's subset.
func (c *cluster) mayStillRun(s *network.State, e network.Entry, t task) bool {
	subsets := s.Ports().Services[t.service].GetSubsets()
	switch {
	case subsets == 0 || !c.routes.leadsToPeer(t.address):
		return false
	case e.Scope != c.ports: // A network lists all its tasks, as long as the node follows it.
		return c.unlisted[t.address] && s.Scopes[e.Scope] == nil
	}
	// A task that is not ready leaves its subset only when the number of subsets changes.
	return t.ready || subsets != c.subsets[t.service]
}

// unlist keeps the connections of the addresses in left, unless another scope shows that their
// tasks have ended.
func (c *cluster) unlist(left map[uint32]bool, ended []uint32) {
	for _, address := range ended {
		delete(left, address)
		delete(c.unlisted, address)
	}
	for address := range left {
		delete(c.gone, address)
		c.unlisted[address], c.recheck = true, true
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

// cutUnlisted ends the connections of the unlisted tasks whose node is no peer any more.
func (c *cluster) cutUnlisted(s *network.State, changed []network.Entry) {
	if !slices.ContainsFunc(changed, func(e network.Entry) bool { return s.Peers().Peers[e.ID] == nil }) {
		return
	}
	for address := range c.unlisted {
		if c.known[address].scopes == 0 && !c.routes.leadsToPeer(address) {
			delete(c.unlisted, address)
			c.gone[address] = true
		}
	}
}

// leadsToPeer reports whether the address is in a block of another node.
func (r *routes) leadsToPeer(address uint32) bool {
	for bits := 32; bits > 0; bits-- {
		if r.has[route{tablePass, netip.PrefixFrom(to4(address), bits).Masked()}].via.IsValid() {
			return true
		}
	}
	return false
}

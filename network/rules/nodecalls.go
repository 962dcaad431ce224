package rules

import (
	"slices"

	"warden/api"
	"warden/network"
)

// A task may reach the published ports of other nodes, but no other program on those nodes.
//
// All nodes of a zone serve an ingress port in the same way, so the task's own node handles a
// connection to an ingress port of another node in its zone. Every other connection goes through
// the tunnel, to the other node's address in the pools. That node forwards the connection to a task
// if it publishes the port, and refuses it otherwise.
//
// The connection must not use the physical network. There, the other node could not tell a task
// from any other client, so a host program that occupies a published port would answer the task.

// nodeCalls maintains the sets that route a task's connections to the addresses of nodes.
type nodeCalls struct {
	e       *elements
	peers   map[string]*api.NetworkPeer   // by node ID
	holders map[uint32][]*api.NetworkPeer // the nodes that have each physical address
}

func newNodeCalls(e *elements) *nodeCalls {
	return &nodeCalls{e: e, peers: map[string]*api.NetworkPeer{}, holders: map[uint32][]*api.NetworkPeer{}}
}

// apply brings the sets in line with the peers that changed.
func (n *nodeCalls) apply(s *network.State, changed []network.Entry) {
	touched := map[uint32]bool{}
	for _, e := range changed {
		old, next := n.peers[e.ID], s.Peers().Peers[e.ID]
		for _, ip := range addresses4(old.GetIps()) {
			n.holders[ip] = slices.DeleteFunc(n.holders[ip], func(p *api.NetworkPeer) bool { return p == old })
			touched[ip] = true
		}
		for _, ip := range addresses4(next.GetIps()) {
			if !slices.Contains(n.holders[ip], next) {
				n.holders[ip] = append(n.holders[ip], next)
			}
			touched[ip] = true
		}
		if n.peers[e.ID] = next; next == nil {
			delete(n.peers, e.ID)
		}
	}
	for ip := range touched {
		n.write(ip, s.Settings)
	}
}

// write updates the set elements for one physical address.
func (n *nodeCalls) write(ip uint32, own *api.NetworkSettings) {
	for _, set := range []int{setOwnIPs, setZoneNodes, setNodeGateways} {
		n.e.del(set, key{ip})
	}
	holders := n.holders[ip]
	if len(holders) == 0 {
		delete(n.holders, ip)
		return
	}
	if slices.ContainsFunc(holders, func(p *api.NetworkPeer) bool { return p.GetNumber() == own.GetNumber() }) {
		n.e.put(setOwnIPs, key{ip}, value{})
		return
	}
	if p := calledAt(ip, holders); p != nil {
		holders = []*api.NetworkPeer{p}
		if address, ok := parse4(p.GetAddress()); ok {
			n.e.put(setNodeGateways, key{ip}, value{address})
		}
	}
	if slices.ContainsFunc(holders, func(p *api.NetworkPeer) bool { return p.GetZone() == own.GetZone() || p.GetZone() == "" }) {
		n.e.put(setZoneNodes, key{ip}, value{})
	}
}

// calledAt returns the node that a connection to ip should reach. A host that has rejoined the
// cluster leaves an older record with the same address, so calledAt picks the newest node that has
// the address on one of its devices. It returns nil for the address of a NAT with several nodes
// behind it.
func calledAt(ip uint32, holders []*api.NetworkPeer) (called *api.NetworkPeer) {
	if len(holders) == 1 {
		return holders[0]
	}
	for _, p := range holders {
		if p.GetNumber() > called.GetNumber() && slices.Contains(addresses4(p.GetSaidIps()), ip) {
			called = p
		}
	}
	return called
}

// addresses4 parses texts as IPv4 addresses, and skips all other strings.
func addresses4(texts []string) (ips []uint32) {
	for _, text := range texts {
		if ip, ok := parse4(text); ok {
			ips = append(ips, ip)
		}
	}
	return ips
}

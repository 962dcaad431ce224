package store

import (
	"net/netip"
	"slices"

	"warden"
	"warden/api"
)

// Tunnel keys, numbers and addresses of nodes, from apply version 3 on.

// connectWaiting assigns addresses to the nodes that report a key, but got no address because the pools were used up.
func (x *tx) connectWaiting() error {
	x.usedUp = false
	for _, n := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byID+"_prefix", "") {
		if n.GetNetwork() == nil && len(n.GetDescription().GetNetwork().GetKeys()) > 0 {
			next := api.Shallow(n)
			if x.connect(next); next.GetNetwork() != nil {
				x.store(api.Kind_KIND_NODE, n, next)
			}
		}
	}
	return nil
}

// ruleAddedIPs checks the addresses that operators added to a node. Tasks cannot call them, so none may be an address of tasks.
func (x *tx) ruleAddedIPs(old, next *api.Node) error {
	if n := len(next.GetAddedIps()); n > warden.AddedIPsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d added addresses; a node has at most %d", n, warden.AddedIPsMax)
	}
	for i, text := range next.GetAddedIps() {
		at, err := netip.ParseAddr(text)
		switch {
		case slices.Contains(next.GetAddedIps()[:i], text):
			return invalid("the address %s is added twice", warden.Clip(text))
		case slices.Contains(old.GetAddedIps(), text):
			continue
		case err != nil || !at.Is4() || !at.IsGlobalUnicast():
			return warden.Hint(invalid("%q is not an IPv4 address that others can call", warden.Clip(text)), "write an address of the host, such as 192.0.2.7")
		}
		within, _ := pools(x.cluster())
		if b := blockWith(x.txn, number(at)); b != nil || slices.ContainsFunc(within, func(s span) bool { return s.contains(number(at)) }) {
			return warden.Hint(invalid("the address %s is in the address pools of the cluster", text), "`wardenctl status` shows the pools: tasks and services have their addresses")
		}
	}
	return nil
}

// Bounds of what a node reports of its network.
const (
	tunnelKeysMax  = 4
	tunnelKeyBytes = 32
	portMax        = 1<<16 - 1
	nodeNumberMax  = 1<<24 - 1
)

// cutReport shortens what a node reports of its network to what is kept.
func cutReport(r *api.NetworkReport) {
	if r != nil {
		r.Keys = r.GetKeys()[:min(len(r.GetKeys()), tunnelKeysMax)]
		r.Trouble, r.Tunnel = warden.Cut(r.GetTrouble(), statusTextMax), warden.Cut(r.GetTunnel(), warden.NameMax)
	}
}

// connect stores the tunnel keys that the node reports. With its first key, the node gets its number and address. Keys that another node has, or that a
// removed node had, are ignored. A node that reports no keys keeps its old ones, because its tasks are still connected.
func (x *tx) connect(next *api.Node) {
	if x.version() < 3 {
		return
	}
	var keys []*api.TunnelKey
	for _, k := range next.GetDescription().GetNetwork().GetKeys() {
		if len(keys) < tunnelKeysMax && len(k.GetPublicKey()) == tunnelKeyBytes && k.GetPort() > 0 && k.GetPort() <= portMax && x.freeTunnelKey(next.GetId(), k) {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return
	}
	place := next.GetNetwork()
	if place == nil {
		own, err := x.next(x.nodeHolder(next.GetId()))
		if err != nil {
			return
		}
		place = &api.NodeNetwork{Number: x.nodeNumber(), Address: own}
	}
	next.Network = &api.NodeNetwork{Number: place.GetNumber(), Address: place.GetAddress(), Keys: keys}
}

func (x *tx) freeTunnelKey(nodeID string, k *api.TunnelKey) bool {
	hash := tunnelKeys([]*api.TunnelKey{k})[0]
	return first[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE, byKey, hash) == nil &&
		!slices.ContainsFunc(idsOf(x.txn, api.Kind_KIND_NODE, byTunnel, hash), func(id string) bool { return id != nodeID })
}

// nodeNumber returns a number that no node has. Only once all have been used it costs a pass over the nodes.
func (x *tx) nodeNumber() uint32 {
	if x.nextNode < nodeNumberMax {
		x.nextNode++
		return x.nextNode
	}
	used := map[uint32]bool{}
	for n := range each[*api.Node](x.txn, api.Kind_KIND_NODE, byID+"_prefix", "") {
		used[n.GetNetwork().GetNumber()] = true
	}
	n := uint32(1)
	for used[n] {
		n++
	}
	return n
}

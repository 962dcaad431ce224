package state

import (
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/network/families"
)

// This file has the rules for the tunnel keys, numbers and addresses of nodes. They apply from
// warden.NetworksVersion on.

// connectWaiting assigns addresses to the nodes that report a key, but got no address because the
// pools were used up.
func connectWaiting(x *tx) error {
	x.usedUp = false
	for n := range every[*api.Node](x.txn, api.Kind_KIND_NODE) {
		if n.GetNetwork() == nil && len(n.GetDescription().GetNetwork().GetKeys()) > 0 {
			next := api.Shallow(n)
			connectNode(x, next)
			if next.GetNetwork() != nil {
				x.store(api.Kind_KIND_NODE, n, next)
			}
		}
	}
	return nil
}

// ruleAddedIPs checks the addresses that operators added to a node. Tasks cannot connect to these
// addresses, so none of them may lie in a pool or block that tasks get their addresses from.
func ruleAddedIPs(x *tx, old, next *api.Node) error {
	if n := len(next.GetAddedIps()); n > warden.AddedIPsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d added addresses; a node has at most %d", n, warden.AddedIPsMax)
	}
	takesIPv6 := x.version() >= warden.IPv6Version
	for i, text := range next.GetAddedIps() {
		at, err := netip.ParseAddr(text)
		switch {
		case slices.Contains(next.GetAddedIps()[:i], text):
			return invalid("the address %s is added twice", warden.Clip(text))
		case slices.Contains(old.GetAddedIps(), text):
			continue
		case takesIPv6 && families.IsHostIP(at):
			continue
		case takesIPv6 && strings.Count(text, ":") > 1:
			return warden.Hint(invalid("%q is not an IPv6 address that hosts on other links can connect to", warden.Clip(text)),
				"write an address of the host, such as 2001:db8::7")
		case err != nil || !at.Is4() || !at.IsGlobalUnicast():
			return warden.Hint(invalid("%q is not an IPv4 address that other hosts can connect to", warden.Clip(text)), "write an address of the host, such as 192.0.2.7")
		}
		within, _ := pools(x.cluster())
		if b := blockWith(x.txn, number(at)); b != nil || slices.ContainsFunc(within, func(s span) bool { return s.contains(number(at)) }) {
			return warden.Hint(invalid("the address %s is in the address pools of the cluster", text), "`wardenctl status` shows the pools, which are reserved for tasks and services")
		}
	}
	return nil
}

// Limits for the network data that a node reports.
const (
	tunnelKeysMax  = 4
	tunnelKeyBytes = 32
	portMax        = 1<<16 - 1
	nodeNumberMax  = 1<<24 - 1
)

// cutReport truncates a node's network report to the limits for storing it.
func cutReport(r *api.NetworkReport) {
	if r != nil {
		r.Keys = r.GetKeys()[:min(len(r.GetKeys()), tunnelKeysMax)]
		r.Trouble, r.Tunnel = warden.Cut(r.GetTrouble(), statusTextMax), warden.Cut(r.GetTunnel(), warden.NameMax)
	}
}

// connectNode stores the tunnel keys that the node reports. The node gets its number and address
// together with its first key. Keys that belong to another node or belonged to a removed node are
// ignored. A node that reports no keys keeps its old keys, because its tasks are still connected.
func connectNode(x *tx, next *api.Node) {
	if x.version() < warden.NetworksVersion {
		return
	}
	var keys []*api.TunnelKey
	for _, k := range next.GetDescription().GetNetwork().GetKeys() {
		hasPort := k.GetPort() > 0 && k.GetPort() <= portMax
		wellFormed := len(k.GetPublicKey()) == tunnelKeyBytes && hasPort
		if wellFormed && len(keys) < tunnelKeysMax && freeTunnelKey(x, next.GetId(), k) {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 {
		return
	}
	place := next.GetNetwork()
	if place == nil {
		own, err := assignAddress(x, x.nodeHolder(next.GetId()))
		if err != nil {
			return
		}
		place = &api.NodeNetwork{Number: nodeNumber(x), Address: own}
	}
	next.Network = &api.NodeNetwork{Number: place.GetNumber(), Address: place.GetAddress(), Keys: keys}
}

func freeTunnelKey(x *tx, nodeID string, k *api.TunnelKey) bool {
	hash := tunnelKeyHashes([]*api.TunnelKey{k})[0]
	return first[*api.Tombstone](x.txn, api.Kind_KIND_TOMBSTONE, byKey, hash) == nil &&
		!slices.ContainsFunc(idsOf(x.txn, api.Kind_KIND_NODE, byTunnel, hash), func(id string) bool { return id != nodeID })
}

// nodeNumber returns an unused node number. It counts upwards, and scans the nodes only after the
// counter has reached nodeNumberMax.
func nodeNumber(x *tx) uint32 {
	if x.nextNode < nodeNumberMax {
		x.nextNode++
		return x.nextNode
	}
	used := map[uint32]bool{}
	for n := range every[*api.Node](x.txn, api.Kind_KIND_NODE) {
		used[n.GetNetwork().GetNumber()] = true
	}
	n := uint32(1)
	for used[n] {
		n++
	}
	return n
}

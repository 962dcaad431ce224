package control

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"warden/api"
	"warden/store"
)

// nodesInSubnets names the nodes whose addresses lie in the subnet of a network. The store refuses
// such a subnet, but a node can join or change its address later. Pure.
func nodesInSubnets(v *store.View) (notes []string) {
	networks, lengths := map[netip.Prefix]*api.Network{}, map[int]bool{}
	for _, n := range v.Networks() {
		if subnet, err := netip.ParsePrefix(n.GetSubnet()); err == nil {
			networks[subnet], lengths[subnet.Bits()] = n, true
		}
	}
	if len(networks) == 0 {
		return nil
	}
	for _, node := range v.Nodes() {
		for _, at := range node.SeenIPs() {
			for bits := range lengths {
				if subnet, _ := at.Prefix(bits); networks[subnet] != nil {
					notes = append(notes, fmt.Sprintf("the subnet %s of network %s contains %s, the address of node %s, so other nodes may not reach it: "+
						"create the network again with another subnet", subnet, networks[subnet].GetName(), at, node.GetHostname()))
				}
			}
		}
	}
	slices.Sort(notes)
	return atMost(notes)
}

// subnetWarnings names the subnets that will change the routes of a zone's first manager. The store
// refuses those of deployers, but does not know who chose the subnet of an older network. Pure.
func subnetWarnings(v *store.View, now, next *api.Node) (warnings []string) {
	zone := cmp.Or(next.GetNextZone(), next.GetZone())
	manages := func(n *api.Node) bool {
		return n.GetDesiredRole() == api.Role_ROLE_MANAGER && cmp.Or(n.GetNextZone(), n.GetZone()) == zone
	}
	if !manages(next) || manages(now) || slices.ContainsFunc(v.Managers(), manages) {
		return nil
	}
	for _, n := range v.Networks() {
		if slices.Contains(n.GetZones(), zone) && n.HasOutsideSubnet(v.Cluster().GetAddressPools()) {
			warnings = append(warnings, fmt.Sprintf("as a manager in zone %s, the node may not reach hosts in %s, which is the subnet of network %s",
				zone, n.GetSubnet(), n.GetName()))
		}
	}
	return atMost(warnings)
}

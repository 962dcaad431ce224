package networks

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/store"
)

// lookUpMax bounds the time for resolving the host names of all managers.
const lookUpMax = 2 * time.Second

// LookUpIP is a variable so that tests can replace it.
var LookUpIP = net.DefaultResolver.LookupNetIP

// SparesManagers refuses a subnet or an address pool that contains the address behind a manager's
// host name. The store cannot resolve names. The nodes that route these addresses would lose that
// manager, and so might never learn that the subnet was removed.
//
// Nodes may resolve a name differently, so a deployer's subnet must also avoid each address that
// such a manager reports. An admin's subnet may contain a reported address, because the admin may
// know that no node dials it. Errors: CodeInvalid.
func SparesManagers(ctx context.Context, s *core.Call, text string) error {
	subnet, err := netip.ParsePrefix(text)
	if err != nil {
		return nil // The text is empty, or is malformed and the store refuses it.
	}
	ctx, cancel := context.WithTimeout(ctx, lookUpMax)
	defer cancel()
	managers := s.Store.View().Managers()
	found := make([][]netip.Addr, len(managers))
	var lookups sync.WaitGroup
	for i, m := range managers {
		if m.AdvertisedName() == "" {
			continue
		}
		lookups.Go(func() { // side by side, so that a slow name leaves time for the others
			// Ignore the error, or a name that does not resolve would block every new subnet.
			if found[i], _ = LookUpIP(ctx, "ip4", m.AdvertisedName()); s.Limited() {
				found[i] = append(found[i], m.SeenIPs()...)
			}
		})
	}
	lookups.Wait()
	for _, at := range slices.Concat(found...) {
		if at = at.Unmap(); subnet.Contains(at) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s contains %s, the address of a manager", subnet, at),
				"choose a range of addresses that no node uses")
		}
	}
	return nil
}

// NodesInSubnets names the nodes whose addresses lie in the subnet of a network. The store refuses
// such a subnet, but a node can join or change its address later. Pure.
func NodesInSubnets(v *store.View) (found finding.List) {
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
					found.Add(finding.NodeInSubnet, subnet, networks[subnet].GetName(), at, node)
				}
			}
		}
	}
	return report.PerNode(found.Sorted())
}

// SubnetWarnings names the subnets that will change the routes of a zone's first manager. The store
// refuses those of deployers, but does not know who chose the subnet of an older network. Pure.
func SubnetWarnings(v *store.View, now, next *api.Node) (warnings []string) {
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
	return report.AtMost(warnings)
}

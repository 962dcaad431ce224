package state

import (
	"net/netip"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/state/netrule"
)

// rulePools checks the address pools of the cluster, and sets defaults.
func rulePools(x *tx, old, next *api.Cluster) error {
	// older rules did not check these fields
	if old != nil && old.GetApplyVersion() < warden.NetworksVersion {
		old, next.AddressPools, next.AddressMaskLength, next.TunnelEpoch = nil, nil, 0, 0
		x.after = append(x.after, beginNetworks)
	}
	if next.GetAddressMaskLength() == 0 {
		next.AddressMaskLength = maskDefault
	}
	bits := int(next.GetAddressMaskLength())
	if bits < maskMin || bits > maskMax {
		return invalid("the prefix length of address blocks is %d; it must be from %d to %d", bits, maskMin, maskMax)
	}
	if next.GetTunnelEpoch() < old.GetTunnelEpoch() {
		return invalid("the tunnel epoch cannot decrease")
	}
	if len(next.GetAddressPools()) == 0 && len(old.GetAddressPools()) == 0 {
		free := slices.IndexFunc(defaultPools, func(text string) bool { return noHostIn(x, netip.MustParsePrefix(text)) == nil })
		next.AddressPools = []string{defaultPools[max(0, free)]}
		return nil
	}
	if slices.Equal(old.GetAddressPools(), next.GetAddressPools()) && old.GetAddressMaskLength() == next.GetAddressMaskLength() {
		return nil
	}
	if n := len(next.GetAddressPools()); n == 0 || n > warden.AddressPoolsMax {
		return invalid("%d address pools; a cluster has 1 to %d", n, warden.AddressPoolsMax)
	}
	var all []netip.Prefix
	for _, text := range next.GetAddressPools() {
		p, err := netrule.PrivatePrefix(text)
		if err != nil {
			return warden.Wrap("checking the address pools", err)
		}
		if p.Bits() > bits {
			return invalid("the address pool %s is smaller than one block of addresses, which is a /%d", p, bits)
		}
		for _, o := range all {
			if o.Overlaps(p) {
				return invalid("the address pools %s and %s overlap", o, p)
			}
		}
		all = append(all, p)
		if slices.Contains(old.GetAddressPools(), text) {
			continue
		}
		if b := blockWith(x.txn, spanOf(p).first); b != nil && blockSpan(b).last >= spanOf(p).last {
			return invalid("the address pool %s is part of %s, which %s uses", p, b.GetPrefix(), blockOwner(x, b))
		}
		if err := noHostIn(x, p); err != nil {
			return warden.Wrap("checking the address pools", err)
		}
	}
	for _, text := range old.GetAddressPools() {
		if slices.Contains(next.GetAddressPools(), text) {
			continue
		}
		p, err := netip.ParsePrefix(text)
		if err != nil || !p.Addr().Is4() {
			continue
		}
		for _, b := range overlappingBlocks(x, spanOf(p), usersShown) {
			first := address(blockSpan(b).first)
			if !slices.ContainsFunc(all, func(o netip.Prefix) bool { return o.Contains(first) }) {
				return warden.Errorf(warden.CodeInUse, "", "the address pool %s cannot be removed: %s uses %s", p, blockOwner(x, b), b.GetPrefix())
			}
		}
	}
	if old != nil {
		x.after = append(x.after, connectWaiting)
	}
	return nil
}

// noHostIn refuses a prefix that contains the address of a node, because the other nodes could then
// not reach that node. It scans all nodes.
func noHostIn(x *tx, p netip.Prefix) error {
	for n, at := range nodeAddresses(x) {
		if p.Contains(at) {
			return warden.Hint(invalid("%s contains %s, the address of %s", p, at, x.mention(n, n.GetHostname())),
				"choose a range of addresses that no node uses")
		}
	}
	return nil
}

// nodeAddresses yields all nodes with each of their addresses, including the nodes in the command
// that creates the cluster.
func nodeAddresses(x *tx) func(yield func(*api.Node, netip.Addr) bool) {
	return func(yield func(*api.Node, netip.Addr) bool) {
		known := func(n *api.Node) bool {
			all := []string{n.GetIp(), n.GetAddress()}
			if x.version() >= warden.AddressesVersion {
				all = append(all, n.GetAddedIps()...)
			}
			for _, text := range all {
				at, err := netip.ParseAddr(text)
				if err != nil {
					to, _ := netip.ParseAddrPort(text)
					at = to.Addr()
				}
				if at.IsValid() && !yield(n, at.Unmap()) {
					return false
				}
			}
			return true
		}
		for n := range every[*api.Node](x.txn, api.Kind_KIND_NODE) {
			if !known(n) {
				return
			}
		}
		if x.genesis {
			for _, o := range x.cmd.GetOperations() {
				if n := o.GetPut().GetObject().GetNode(); n != nil && !known(n) {
					return
				}
			}
		}
	}
}

// beginNetworks runs once, when the cluster reaches warden.NetworksVersion. It clears the network
// fields of all records, because older managers stored these fields unchecked and they never had an
// effect.
func beginNetworks(x *tx) error {
	for s := range every[*api.Service](x.txn, api.Kind_KIND_SERVICE) {
		spec := s.GetSpec()
		asksForNetwork := spec.GetTask().GetNetwork() != nil || len(spec.GetPorts()) > 0 || spec.GetEndpointMode() != 0
		hasEndpoint := len(s.GetPorts()) > 0 || len(s.GetVirtualIps()) > 0
		if asksForNetwork || hasEndpoint {
			next := api.Clone(s)
			next.Ports, next.VirtualIps, next.Spec.Ports, next.Spec.EndpointMode = nil, nil, nil, 0
			if next.GetSpec().GetTask() != nil {
				next.Spec.Task.Network = nil
			}
			x.store(api.Kind_KIND_SERVICE, s, next)
		}
	}
	for t := range every[*api.Task](x.txn, api.Kind_KIND_TASK) {
		if t.GetSpec().GetNetwork() != nil || t.GetAddress() != "" {
			next := api.Clone(t)
			next.Address = ""
			if next.Spec != nil {
				next.Spec.Network = nil
			}
			x.store(api.Kind_KIND_TASK, t, next)
		}
	}
	for z := range every[*api.Zone](x.txn, api.Kind_KIND_ZONE) {
		if z.GetHostNetworkForbidden() || len(z.GetHostPorts()) > 0 {
			next := api.Clone(z)
			next.HostNetworkForbidden, next.HostPorts = false, nil
			x.store(api.Kind_KIND_ZONE, z, next)
		}
	}
	for n := range every[*api.Node](x.txn, api.Kind_KIND_NODE) {
		if n.GetNetwork() != nil {
			next := api.Shallow(n)
			next.Network = nil
			x.store(api.Kind_KIND_NODE, n, next)
		}
	}
	return connectWaiting(x)
}

package vetted

import (
	"net/netip"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/placing/rootless"
	"warden/network"
)

// Each function in this file returns what remains of one message of a manager, or nil. The
// functions copy field by field, so a new field reaches no guarded node until it has a rule here.

func (c *Charter) settings(sent *api.NetworkSettings) *api.NetworkSettings {
	s := &api.NetworkSettings{Zone: c.zone, Pools: c.routed, HostPorts: c.hostPorts, Blocks: only(sent.GetBlocks(), c.hasBlock),
		Number: sent.GetNumber(), Epoch: sent.GetEpoch(), EgressListed: c.listed, EgressAllowed: c.egress, Ipv6Allowed: c.ipv6}
	if api.DataPathOf(sent.GetDataPathPort()).Check() == nil {
		s.DataPathPort = sent.GetDataPathPort()
	}
	if c.hasAddress(sent.GetAddress()) {
		s.Address = sent.GetAddress()
	}
	return s
}

// peerItemsMax bounds the addresses and keys of a peer, whose cost is quadratic. Honest managers
// send less than half as many.
const peerItemsMax = 128

// peer confines a peer to the signed pools. A peer without the preshared key gets no tunnel.
func (c *Charter) peer(scope string, sent *api.NetworkPeer) *api.NetworkPeer {
	if scope != network.PeersScope(c.zone) || len(sent.GetIps())+len(sent.GetSaidIps())+len(sent.GetKeys()) > peerItemsMax {
		return nil
	}
	if sent.GetNumber() == rootless.PeerNumber { // Such an entry only keeps tasks away from a host.
		return &api.NetworkPeer{NodeId: sent.GetNodeId(), Number: sent.GetNumber(), Ips: sent.GetIps(), Zone: sent.GetZone()}
	}
	if !c.hasAddress(sent.GetAddress()) {
		return nil
	}
	return &api.NetworkPeer{NodeId: sent.GetNodeId(), Number: sent.GetNumber(), Address: sent.GetAddress(), Blocks: only(sent.GetBlocks(), c.hasBlock),
		Ips: sent.GetIps(), SaidIps: sent.GetSaidIps(), Keys: sent.GetKeys(), Zone: sent.GetZone()}
}

func (c *Charter) service(scope string, sent *api.ServiceEndpoint) *api.ServiceEndpoint {
	e := &api.ServiceEndpoint{ServiceId: sent.GetServiceId(), Name: sent.GetName()}
	n := c.networks[scope]
	if n == nil {
		e.Ports = only(sent.GetPorts(), func(p *api.PortConfig) bool { return c.ports[portOf(e.Name, p)] })
		if scope != network.PortsScope(c.zone) || len(e.Ports) == 0 {
			return nil
		}
		e.Subsets = sent.GetSubsets()
		return e
	}
	aliases, isMember := n.aliases[e.Name]
	if !isMember {
		return nil
	}
	e.Aliases = only(sent.GetAliases(), func(a string) bool { return slices.Contains(aliases, a) })
	e.EarlyPeers = sent.GetEarlyPeers()
	if ip, _ := netip.ParseAddr(sent.GetVirtualIp()); n.subnet.Contains(ip) || c.hasAddress(sent.GetVirtualIp()) {
		e.VirtualIp = sent.GetVirtualIp()
	}
	return e
}

// task confines a task to the signed pools and host names. It checks the ID and the slot because
// both are parts of DNS names.
func (c *Charter) task(scope string, sent *api.TaskEndpoint) *api.TaskEndpoint {
	if scope == network.PeersScope(c.zone) || !warden.ValidID(sent.GetTaskId()) || !c.hasAddress(sent.GetAddress()) {
		return nil
	}
	e := &api.TaskEndpoint{TaskId: sent.GetTaskId(), ServiceId: sent.GetServiceId(), Address: sent.GetAddress(), Ready: sent.GetReady(),
		Silent: sent.GetSilent(), Checked: sent.GetChecked(), Stopping: sent.GetStopping(), Edition: sent.GetEdition(),
		AwaitsHealth: sent.GetAwaitsHealth(), ExcludedPorts: sent.GetExcludedPorts()}
	if c.ipv6 && sent.GetIpv6() != nil {
		e.Ipv6 = &api.TaskIPv6{Silent: sent.GetIpv6().GetSilent()}
	}
	if isSlot(sent.GetSlot()) {
		e.Slot = sent.GetSlot()
	}
	if n := c.networks[scope]; n != nil && n.names.hasHost(sent.GetHostname(), true) {
		e.Hostname = sent.GetHostname()
	}
	return e
}

// only returns the items that pass the check.
func only[T any](all []T, check func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !check(item) })
}

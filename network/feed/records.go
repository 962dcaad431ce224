package feed

import (
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/network/families"
	"warden/internal/placing/rootless"
	"warden/network"
)

// view is the part of *store.View that the feed reads.
type view interface {
	Index() uint64
	Cluster() *api.Cluster
	Zone(name string) *api.Zone
	Node(id string) *api.Node
	Nodes() []*api.Node
	Tombstones() []*api.Tombstone
	BlocksByNode(id string) []*api.AddressBlock
	Network(id string) *api.Network
	Networks() []*api.Network
	Service(id string) *api.Service
	Services() []*api.Service
	Task(id string) *api.Task
	Tasks() []*api.Task
	TasksByService(id string) []*api.Task
	Object(kind api.Kind, id string) *api.Object
}

// peerOf returns the entry that other nodes get for n. It returns nil if n has no network record,
// which is the case until it reports a tunnel key, or if n has not been approved since a restore.
//
// A node without root gets no tunnel, even if its record has keys from its time as root. Its entry
// has only its host's addresses, from which the other nodes keep their tasks away.
func peerOf(n *api.Node, blocks []*api.AddressBlock) *api.NetworkPeer {
	if rootless.Is(n) && !n.GetRestored() {
		return &api.NetworkPeer{NodeId: n.GetId(), Number: rootless.PeerNumber, Ips: append(realIPs(n), n.GetAddedIps()...), Zone: n.GetZone()}
	}
	if n.GetNetwork() == nil || n.GetRestored() {
		return nil
	}
	p := &api.NetworkPeer{NodeId: n.GetId(), Number: n.GetNetwork().GetNumber(), Address: n.GetNetwork().GetAddress(), Keys: n.GetNetwork().GetKeys(), Ips: append(realIPs(n), n.GetAddedIps()...),
		SaidIps: slices.Concat(n.GetDescription().GetNetwork().GetIps(), families.Texts(families.IPs(families.Of(n)))), Zone: n.GetZone()}
	for _, b := range blocks {
		p.Blocks = append(p.Blocks, b.GetPrefix())
	}
	return p
}

// realIPs returns the node's addresses on the physical network: first its advertised address, then
// the address from which a manager saw it connect. A manager sees its own node at a loopback
// address. Other nodes cannot reach that address, so it is only a last resort.
func realIPs(n *api.Node) (ips []string) {
	if at, err := netip.ParseAddrPort(n.GetAddress()); err == nil {
		ips = append(ips, at.Addr().Unmap().WithZone("").String())
	}
	if at, err := netip.ParseAddr(n.GetIp()); err == nil {
		seen := at.Unmap().WithZone("").String()
		if !slices.Contains(ips, seen) && (!at.Unmap().IsLoopback() || len(ips) == 0 && n.GetAddress() == "") {
			ips = append(ips, seen)
		}
	}
	return ips
}

// settingsOf returns the network settings of node n. pools are all address pools that the node's
// zone must know.
func settingsOf(c *api.Cluster, z *api.Zone, n *api.Node, blocks []*api.AddressBlock, pools []string) *api.NetworkSettings {
	s := &api.NetworkSettings{Zone: n.GetZone(), Number: n.GetNetwork().GetNumber(), Address: n.GetNetwork().GetAddress(), Pools: pools, Epoch: c.GetTunnelEpoch(), HostPorts: z.GetHostPorts(),
		DataPathPort: c.GetDataPathPort()}
	// With IPv6, even an open zone has entries that matter: those for private addresses.
	if p := z.GetTaskPolicy(); p.GetEgressListed() || p.GetIpv6Allowed() {
		s.EgressListed, s.EgressAllowed, s.Ipv6Allowed = p.GetEgressListed(), p.GetEgressAllowed(), p.GetIpv6Allowed()
	}
	for _, b := range blocks {
		s.Blocks = append(s.Blocks, b.GetPrefix())
	}
	return s
}

// taskOf returns the endpoint of a task. It returns nil if the task has no address or has ended.
func taskOf(t *api.Task) *api.TaskEndpoint {
	if t.GetAddress() == "" || !t.Holds() {
		return nil
	}
	e := &api.TaskEndpoint{TaskId: t.GetId(), ServiceId: t.GetServiceId(), Address: t.GetAddress(), Ready: t.Routed()}
	if status := t.GetStatus(); e.Ready && (len(status.GetSilent()) > 0 || status.GetIpv6() != nil) {
		e.Silent, e.Ipv6 = status.GetSilent(), status.GetIpv6()
		e.Checked = status.GetHealth() != api.Health_HEALTH_UNSPECIFIED
	}
	return e
}

// networkOf returns the fields of a network that nodes need, or nil if n is nil. It omits the
// zones, labels and subnet, which are only for operators.
func networkOf(n *api.Network) *api.Network {
	if n == nil {
		return nil
	}
	return &api.Network{Id: n.GetId(), Name: n.GetName(), Internal: n.GetInternal(), Mtu: n.GetMtu()}
}

// serviceIn returns the endpoint of a service in the network of attachment a.
func serviceIn(s *api.Service, a *api.NetworkAttachment) *api.ServiceEndpoint {
	e := &api.ServiceEndpoint{ServiceId: s.GetId(), Name: s.GetSpec().GetName(), Aliases: a.GetAliases(), EarlyPeers: s.GetSpec().GetEarlyPeers()}
	if s.GetSpec().GetRun().GetStopped() {
		// A stopped container must not take calls from a running one with its alias.
		e.Aliases = nil
	}
	for _, ip := range s.GetVirtualIps() {
		if ip.GetNetworkId() == a.GetNetworkId() {
			e.VirtualIp = ip.GetAddress()
		}
	}
	return e
}

// portsFor returns the endpoint of a service with the ports that are published in the zone, or nil
// if there are none. It omits the zones of each port, which nodes must not learn.
func portsFor(s *api.Service, zone string) *api.ServiceEndpoint {
	var ports []*api.PortConfig
	for _, p := range s.GetPorts() {
		if slices.Contains(s.Answers(p), zone) {
			ports = append(ports, &api.PortConfig{Protocol: p.GetProtocol(), Target: p.GetTarget(), Published: p.GetPublished(), Mode: p.GetMode()})
		}
	}
	if len(ports) == 0 {
		return nil
	}
	return &api.ServiceEndpoint{ServiceId: s.GetId(), Name: s.GetSpec().GetName(), Ports: ports}
}

// answering returns the distinct zones in which the service publishes a port. The service's own
// zone comes first.
func answering(s *api.Service) (zones []string) {
	for _, p := range s.GetPorts() {
		for _, z := range s.Answers(p) {
			if !slices.Contains(zones, z) {
				zones = append(zones, z)
			}
		}
	}
	return zones
}

// entriesOf returns the service's entries, by scope. The entry for the ports in the service's own
// zone is left to its roster.
func entriesOf(s *api.Service) map[string]proto.Message {
	out := map[string]proto.Message{}
	for _, a := range s.GetSpec().GetTask().GetNetwork().GetNetworks() {
		out[a.GetNetworkId()] = serviceIn(s, a)
	}
	for _, z := range answering(s) {
		if z != s.GetSpec().GetTask().GetZone() {
			out[network.PortsScope(z)] = portsFor(s, z)
		}
	}
	return out
}

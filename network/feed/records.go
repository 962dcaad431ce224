package feed

import (
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
)

// view is what the feed reads of the store; *store.View is one.
type view interface {
	Index() uint64
	Cluster() *api.Cluster
	Zone(name string) *api.Zone
	Node(id string) *api.Node
	Nodes() []*api.Node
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

// peerOf returns the node as others see it; nil: none of its tasks has a network. Pure.
func peerOf(n *api.Node, blocks []*api.AddressBlock) *api.NetworkPeer {
	if n.GetNetwork() == nil {
		return nil
	}
	p := &api.NetworkPeer{NodeId: n.GetId(), Number: n.GetNetwork().GetNumber(), Address: n.GetNetwork().GetAddress(), Keys: n.GetNetwork().GetKeys(), Ips: append(realIPs(n), n.GetAddedIps()...),
		SaidIps: n.GetDescription().GetNetwork().GetIps(), Zone: n.GetZone()}
	for _, b := range blocks {
		p.Blocks = append(p.Blocks, b.GetPrefix())
	}
	return p
}

// realIPs returns where the node is on the real network: first where others are told to dial it, then where a manager saw it. A manager sees
// its own node on the loopback device, where no other node finds it.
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

// settingsOf returns what concerns the node itself. pools are all that its zone has to know. Pure.
func settingsOf(c *api.Cluster, z *api.Zone, n *api.Node, blocks []*api.AddressBlock, pools []string) *api.NetworkSettings {
	s := &api.NetworkSettings{Zone: n.GetZone(), Number: n.GetNetwork().GetNumber(), Address: n.GetNetwork().GetAddress(), Pools: pools, Epoch: c.GetTunnelEpoch(), HostPorts: z.GetHostPorts(),
		DataPathPort: c.GetDataPathPort()}
	for _, b := range blocks {
		s.Blocks = append(s.Blocks, b.GetPrefix())
	}
	return s
}

// taskOf returns the task as others find it; nil: it has no address, or has ended. Pure.
func taskOf(t *api.Task) *api.TaskEndpoint {
	if t.GetAddress() == "" || !t.Holds() {
		return nil
	}
	e := &api.TaskEndpoint{TaskId: t.GetId(), ServiceId: t.GetServiceId(), Address: t.GetAddress(),
		Ready: t.Serves() && t.GetDesiredState() == api.TaskState_TASK_RUNNING}
	if status := t.GetStatus(); e.Ready && len(status.GetSilent()) > 0 {
		e.Silent, e.Checked = status.GetSilent(), status.GetHealth() != api.Health_HEALTH_UNSPECIFIED
	}
	return e
}

// networkOf returns what a node needs to know of a network itself; nil for nil. Its zones, labels and subnet are for operators. Pure.
func networkOf(n *api.Network) *api.Network {
	if n == nil {
		return nil
	}
	return &api.Network{Id: n.GetId(), Name: n.GetName(), Internal: n.GetInternal()}
}

// serviceIn returns the service as tasks of the network find it. Pure.
func serviceIn(s *api.Service, a *api.NetworkAttachment) *api.ServiceEndpoint {
	e := &api.ServiceEndpoint{ServiceId: s.GetId(), Name: s.GetSpec().GetName(), Aliases: a.GetAliases()}
	for _, ip := range s.GetVirtualIps() {
		if ip.GetNetworkId() == a.GetNetworkId() {
			e.VirtualIp = ip.GetAddress()
		}
	}
	return e
}

// portsFor returns the service with the ports that nodes of the zone answer for it; nil: none. Zones of ports are not for nodes to know. Pure.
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

// answering returns the distinct zones whose nodes answer a port of the service, its own first.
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

// entriesOf returns the service's entries, by scope.
func entriesOf(s *api.Service) map[string]proto.Message {
	out := map[string]proto.Message{}
	for _, a := range s.GetSpec().GetTask().GetNetwork().GetNetworks() {
		out[a.GetNetworkId()] = serviceIn(s, a)
	}
	for _, z := range answering(s) {
		out[network.PortsScope(z)] = portsFor(s, z)
	}
	return out
}

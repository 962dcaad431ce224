package networks

import (
	"fmt"
	"net/netip"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/network/egress"
	"warden/store"
)

// callsOf returns the calls to the request's destination, or nil if the request has none. Errors:
// CodeInvalid.
func callsOf(r *api.DiagnoseNetworkRequest) ([]egress.Rule, error) {
	text := r.Destination
	if text == "" {
		return nil, nil
	}
	if len(r.Services) != 1 {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the check of an address needs one service that calls it")
	}
	calls, err := egress.Parse(text)
	if err != nil {
		return nil, err
	}
	if c := calls[0]; !c.Prefix.IsSingleIP() || c.Protocol != egress.ICMP && c.First != c.Last {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%q is not one address with one port", warden.Clip(text)),
			"write it as 10.1.2.3:5432, 10.1.2.3:123/udp or 10.1.2.3/icmp")
	}
	return calls, nil
}

// diagnoseCalls names the rules that decide the calls of a service to an address. It sends no
// packet to the address, and asks the service's nodes only whether their networks work. Pure.
func diagnoseCalls(v *store.View, states map[string]*api.NodeState, s *api.Service, calls []egress.Rule) *diagnosis {
	d := &diagnosis{v: v, usedUp: v.PoolsUsedUp(), states: states}
	spec := s.GetSpec().GetTask()
	if spec.SharesHostNetwork() || spec.UsesEngineBridge() {
		d.note("unfiltered", "service %s has no network of its own, so no rule of Warden limits its calls", s.GetSpec().GetName())
		return d
	}
	zone := v.Zone(spec.GetZone())
	if spec.OwnNetwork() {
		for _, call := range calls {
			d.call(s, zone, call)
		}
	}
	for _, t := range onePerNode(d.service(s, false)) {
		n := v.Node(t.NodeId)
		if zone.GetTaskPolicy().GetEgressListed() && n.GetDescription().GetApplyVersion() < warden.EgressVersion {
			d.find(n, "old-node", "upgrade it", "its version ignores the egress list of zone %s", zone.GetName())
		}
		d.node(n)
		d.ask(t.NodeId, &api.CheckNetworkRequest{TaskId: t.Id})
	}
	return d
}

func (d *diagnosis) note(class, format string, args ...any) {
	d.notes = append(d.notes, &api.NodeFinding{Finding: &api.NetworkFinding{Class: class, Text: fmt.Sprintf(format, args...)}})
}

// call mirrors the chains input and outside of package network/rules.
func (d *diagnosis) call(s *api.Service, zone *api.Zone, call egress.Rule) {
	name, to := s.GetSpec().GetName(), call.Prefix.Addr()
	refuse := func(class, hint, why string) {
		d.find(nil, class, hint, "service %s cannot call %s: %s", name, call, why)
	}
	networks := s.GetSpec().GetTask().NetworkIDs()
	isInternal := len(networks) > 0 && !slices.ContainsFunc(networks, func(id string) bool {
		return !d.v.Object(api.Kind_KIND_NETWORK, id).GetNetwork().GetInternal()
	})
	node, list := d.nodeAt(to), zone.GetTaskPolicy().EgressList()
	port := &api.HostPort{Protocol: protocols[call.Protocol], Port: uint32(call.First)}
	if node != nil && !d.arePeers(zone.GetName(), node.Zone) {
		node = nil // The packet filter takes such a node for an outside host.
	}
	if list != nil && (!to.Is4() || to.IsLoopback() || to.IsLinkLocalUnicast()) {
		verdict := map[bool]string{true: "allows", false: "does not allow"}[list.Allows(call)]
		d.note("egress", "the egress list of zone %s %s %s as a resolver, log server or share, which the node calls for the task",
			zone.GetName(), verdict, call)
	}
	unless := ""
	if !d.v.SeesAllZones() {
		unless = ", unless the address belongs to a zone that you cannot see"
	}
	switch {
	case !to.Is4():
		refuse("ipv4", "call an IPv4 address", "tasks have no IPv6")
	case to.IsLoopback():
		refuse("loopback", "to call the task's node, run `wardenctl service update --host-add NAME:host-gateway "+name+"`, "+
			"and open the port to every service of the zone with `wardenctl zone update --host-port-add`",
			"a loopback address leads to the task itself")
	case node != nil && !isInternal && d.publishes(node, port):
		d.note("published", "%s is a published port, which no egress list closes", call)
	case node != nil && node.Zone == zone.GetName() && port.In(zone.GetHostPorts()):
		d.note("host-port", "%s is a host port of zone %s, which only the tasks on node %s reach", call, zone.GetName(), node.Hostname)
	case node != nil:
		refuse("node", "publish the port, or let every service of the zone reach that port on its own node "+
			"with `wardenctl zone update --host-port-add`",
			"tasks reach only the published ports of node "+node.Hostname+", whatever an egress list says")
	case to.IsLinkLocalUnicast():
		refuse("link-local", "", "no task reaches link-local addresses, whatever an egress list says")
	case d.inCluster(to):
		refuse("pool", "check a call inside the cluster by the name of the called service: `wardenctl network check "+name+" SERVICE`",
			"addresses of the cluster answer only within a shared network, whatever an egress list says")
	case isInternal:
		refuse("internal", "`wardenctl service update --network-add NAME "+name+"`, with a network that is not internal",
			"all of its networks are internal")
	case list == nil:
		d.note("egress", "zone %s has --egress open, which allows %s%s", zone.GetName(), call, unless)
	default:
		if entry, found := list.Find(call); found {
			d.note("egress", "the entry %s in the egress list of zone %s allows %s%s", entry, zone.GetName(), call, unless)
		} else {
			refuse("egress", egress.Remedy(zone.GetName(), call), "zone "+zone.GetName()+" has --egress listed, and no entry allows it"+unless)
		}
	}
}

var protocols = map[egress.Protocol]api.Protocol{egress.TCP: api.Protocol_PROTOCOL_TCP, egress.UDP: api.Protocol_PROTOCOL_UDP}

// nodeAt returns a node that managers know by the address, or nil.
func (d *diagnosis) nodeAt(a netip.Addr) *api.Node {
	for _, n := range d.v.Nodes() {
		advertised, _ := netip.ParseAddrPort(n.Address)
		if text := a.String(); advertised.Addr() == a || n.Ip == text || slices.Contains(n.AddedIps, text) || n.GetNetwork().GetAddress() == text {
			return n
		}
	}
	return nil
}

// arePeers reports whether the nodes of two zones know each other: the zones are the same, or share
// a network or a published port. It mirrors world.reaches in package network/feed.
func (d *diagnosis) arePeers(a, b string) bool {
	both := func(zones []string) bool { return slices.Contains(zones, a) && slices.Contains(zones, b) }
	return a == b || slices.ContainsFunc(d.v.Networks(), func(n *api.Network) bool { return both(n.Zones) }) ||
		slices.ContainsFunc(d.v.Services(), func(s *api.Service) bool {
			own := s.GetSpec().GetTask().GetZone()
			return (own == a || own == b) && slices.ContainsFunc(s.Ports, func(p *api.PortConfig) bool { return both(s.Answers(p)) })
		})
}

// publishes reports whether a service of any zone has published the port in the node's zone.
func (d *diagnosis) publishes(n *api.Node, port *api.HostPort) bool {
	return slices.ContainsFunc(d.v.Whole().Services(), func(s *api.Service) bool {
		return slices.ContainsFunc(s.Ports, func(p *api.PortConfig) bool {
			return p.Protocol == port.Protocol && p.Published == port.Port &&
				(s.GetSpec().GetTask().GetZone() == n.Zone || slices.Contains(p.Zones, n.Zone))
		})
	})
}

// inCluster reports whether the address lies in an address pool or in the subnet of a network.
func (d *diagnosis) inCluster(a netip.Addr) bool {
	prefixes := slices.Clone(d.v.Cluster().GetAddressPools())
	for _, n := range d.v.Networks() {
		prefixes = append(prefixes, n.Subnet)
	}
	return slices.ContainsFunc(prefixes, func(text string) bool {
		p, err := netip.ParsePrefix(text)
		return err == nil && p.Contains(a)
	})
}

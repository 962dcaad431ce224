package networks

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/network/egress"
	"warden/internal/network/families"
	"warden/internal/network/ipv6"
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
			"write it as 10.1.2.3:5432, 10.1.2.3:123/udp, 10.1.2.3/icmp or [2001:db8::1]:5432")
	}
	return calls, nil
}

// diagnoseCalls names the rules that decide the calls of a service to an address. It sends no
// packet to the address, and asks the service's nodes only whether their networks work, and whether
// they have a route. Pure.
func diagnoseCalls(v *store.View, states map[string]*api.NodeState, s *api.Service, calls []egress.Rule) *diagnosis {
	d := &diagnosis{v: v, usedUp: v.PoolsUsedUp(), states: states}
	spec := s.GetSpec().GetTask()
	if spec.SharesHostNetwork() || spec.UsesEngineBridge() {
		d.note("unfiltered", "service %s has no network of its own, so no rule of Warden limits its calls", s.GetSpec().GetName())
		return d
	}
	zone := v.Zone(spec.GetZone())
	callers := onePerNode(d.service(s, false))
	var isAllowed, leaves bool
	if spec.OwnNetwork() {
		for _, call := range calls {
			before := len(d.findings)
			leaves = d.call(s, zone, callers, call) || leaves
			isAllowed = isAllowed || len(d.findings) == before
		}
	}
	for _, t := range callers {
		n := v.Node(t.NodeId)
		d.node(n)
		d.ask(t.NodeId, &api.CheckNetworkRequest{TaskId: t.Id})
		to := calls[0].Prefix.Addr()
		if obstacle := families.ObstacleOf(families.Of(n)); isAllowed && to.Is6() && obstacle.Reason != "" {
			d.find(n, "no-ipv6", obstacle.Remedy, "its tasks have no IPv6, because %s", obstacle.Reason)
		} else if leaves && lacksDefaultRoute(n, to) {
			// The host may still have a route to this address.
			d.ask(n.Id, &api.CheckNetworkRequest{Address: to.String()})
		}
	}
	return d
}

func (d *diagnosis) note(class, format string, args ...any) {
	d.notes = append(d.notes, &api.NodeFinding{Finding: &api.NetworkFinding{Class: class, Text: fmt.Sprintf(format, args...)}})
}

// call mirrors the chains input and outside of package network/rules. callers has one task of
// each node. It reports whether the rules let the call leave the cluster.
func (d *diagnosis) call(s *api.Service, zone *api.Zone, callers []*api.Task, call egress.Rule) (leaves bool) {
	name, to := s.GetSpec().GetName(), call.Prefix.Addr()
	refuse := func(class, hint, why string) {
		d.find(nil, class, hint, "service %s cannot call %s: %s", name, call, why)
	}
	networks := s.GetSpec().GetTask().NetworkIDs()
	isInternal := len(networks) > 0 && !slices.ContainsFunc(networks, func(id string) bool {
		return !d.v.Object(api.Kind_KIND_NETWORK, id).GetNetwork().GetInternal()
	})
	node, list := cmp.Or(d.nodeAt(to), d.reporterOf(to, callers)), zone.GetTaskPolicy().EgressList()
	port := &api.HostPort{Protocol: protocols[call.Protocol], Port: uint32(call.First)}
	if node != nil && !slices.Contains(d.peerZones(zone.GetName()), node.Zone) {
		node = nil // The packet filter takes such a node for an outside host.
	}
	noIPv6, toGetIPv6 := d.whyNoIPv6(s)
	lacksFamily := to.Is6() && noIPv6 != ""
	callee, published := d.publishedAt(node, call)
	isPublished := node != nil && !isInternal && published != nil
	if list != nil && (lacksFamily || to.IsLoopback() || to.IsLinkLocalUnicast()) {
		verdict := map[bool]string{true: "allows", false: "does not allow"}[list.Allows(call)]
		d.note("egress", "the egress list of zone %s %s %s as a resolver, log server or share, which the node calls for the task",
			zone.GetName(), verdict, call)
	}
	unless := ""
	if !d.v.SeesAllZones() {
		unless = ", unless the address belongs to a zone that you cannot see"
	}
	switch {
	case to.IsLoopback():
		refuse("loopback", "to call the task's node, run `wardenctl service update --host-add NAME:host-gateway "+name+"`, "+
			"and open the port to every service of the zone with `wardenctl zone update --host-port-add`",
			"a loopback address leads to the task itself")
	case ipv6.Tasks.Contains(to):
		refuse("pool", "call the service by its name", "tasks reach each other only over IPv4")
	case lacksFamily:
		refuse("ipv4", "call an IPv4 address; or "+toGetIPv6, noIPv6)
	case node != nil && ipv6.NAT64.Contains(to):
		refuse("node", "call an address of the node itself", "tasks do not reach node "+node.Hostname+" through NAT64")
	case isPublished && to.Is6() && !reachesPort(zone.GetName(), callers, node, to, published):
		refuse("node", "call an IPv4 address of the node"+orAddAddress(zone.GetName(), node, to, published),
			"over IPv6, tasks reach only the ingress ports of their own zone on other nodes, and only at addresses that managers know")
	case isPublished:
		if why, hint := d.whyNoIPv6Clients(callee, published); to.Is6() && why != "" {
			refuse("ipv4", "call an IPv4 address of the node; or "+hint, why)
			break
		}
		d.note("published", "%s is a published port, which no egress list closes", call)
	case node != nil && node.Zone == zone.GetName() && port.In(zone.GetHostPorts()):
		d.note("host-port", "%s is a host port of zone %s, which only the tasks on node %s reach", call, zone.GetName(), node.Hostname)
	case node != nil:
		refuse("node", "publish the port, or let every service of the zone reach that port on its own node "+
			"with `wardenctl zone update --host-port-add`",
			"tasks reach only the published ports of node "+node.Hostname+", whatever an egress list says")
	case to.IsLinkLocalUnicast():
		refuse("link-local", "", "no task reaches link-local addresses, whatever an egress list says")
	case ipv6.IsClosed(to):
		refuse("link-local", "", "no task reaches a metadata service or another reserved address, whatever an egress list says")
	case d.inCluster(to):
		refuse("pool", "check a call inside the cluster by the name of the called service: `wardenctl network check "+name+" SERVICE`",
			"addresses of the cluster answer only within a shared network, whatever an egress list says")
	case isInternal:
		refuse("internal", "`wardenctl service update --network-add NAME "+name+"`, with a network that is not internal",
			"all of its networks are internal")
	default:
		text, hint, isAllowed := judgeCall(zone, call)
		if isAllowed {
			d.note("egress", "%s%s", text, unless)
			return true
		}
		refuse("egress", hint, text+unless)
	}
	return false
}

// judgeCall says what a zone's egress list does with a call to an outside address. It names the
// entry as the zone stores it, even if an IPv4 entry decides about an address behind NAT64.
func judgeCall(zone *api.Zone, call egress.Rule) (text, hint string, isAllowed bool) {
	p, name, to := zone.GetTaskPolicy(), zone.GetName(), call.Prefix.Addr()
	listOf, wanted := egress.New, call
	if to.Is6() {
		listOf = egress.ForIPv6
	}
	if ipv6.NAT64.Contains(to) {
		wanted.Prefix = egress.Host(ipv6.Embedded(to)).Prefix
	}
	opens := func(entry string) bool { return listOf(true, []string{entry}).Allows(call) }
	switch i := slices.IndexFunc(p.GetEgressAllowed(), opens); {
	case listOf(p.GetEgressListed(), nil).Allows(call):
		return fmt.Sprintf("zone %s has --egress open, which allows %s", name, call), "", true
	case i >= 0:
		return fmt.Sprintf("the entry %s in the egress list of zone %s allows %s", p.EgressAllowed[i], name, call), "", true
	case !opens(call.String()):
		return "tasks reach only global and private IPv6 addresses, whatever an egress list says", "", false
	case call.IsPrivateIPv6():
		return "a private IPv6 address needs an entry for private addresses, even with --egress open", egress.Remedy(name, call), false
	}
	return "zone " + name + " has --egress listed, and no entry allows it", egress.Remedy(name, wanted), false
}

var protocols = map[egress.Protocol]api.Protocol{egress.TCP: api.Protocol_PROTOCOL_TCP, egress.UDP: api.Protocol_PROTOCOL_UDP}

// nodeAt returns a node that managers know by the address, or by the one behind NAT64, or nil.
func (d *diagnosis) nodeAt(a netip.Addr) *api.Node {
	if ipv6.NAT64.Contains(a) {
		a = ipv6.Embedded(a)
	}
	for _, n := range d.v.Nodes() {
		if slices.Contains(knownIPs(n), a) {
			return n
		}
	}
	return nil
}

// peerZones returns the sorted zones whose nodes the nodes of a zone know: the zone itself, and
// those with which it shares a network or a published port. It mirrors world.reaches in package
// network/feed.
func (d *diagnosis) peerZones(zone string) []string {
	peers := []string{zone}
	for _, n := range d.v.Networks() {
		if slices.Contains(n.Zones, zone) {
			peers = append(peers, n.Zones...)
		}
	}
	for _, s := range d.v.Services() {
		for _, p := range s.Ports {
			if answers := s.Answers(p); answers[0] == zone {
				peers = append(peers, answers...)
			} else if slices.Contains(answers, zone) {
				peers = append(peers, answers[0])
			}
		}
	}
	slices.Sort(peers)
	return slices.Compact(peers)
}

// publishedAt returns the called port and its service, if a service of any zone has published the
// port in the node's zone.
func (d *diagnosis) publishedAt(n *api.Node, call egress.Rule) (*api.Service, *api.PortConfig) {
	for _, s := range d.v.Whole().Services() {
		for _, p := range s.Ports {
			isCalled := p.Protocol == protocols[call.Protocol] && p.Published == uint32(call.First)
			if isCalled && slices.Contains(s.Answers(p), n.GetZone()) {
				return s, p
			}
		}
	}
	return nil, nil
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

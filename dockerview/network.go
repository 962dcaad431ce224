package dockerview

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/network/families"
)

// Docker's driver and scope for Warden's only kind of network.
const (
	NetworkDriver = "overlay"
	NetworkScope  = "swarm"
)

// NetworkTask is a task in a network, and the host name of its node.
type NetworkTask struct {
	Task     *api.Task
	Hostname string
}

// Network shows a network, the services in it and their tasks. blocks are the prefixes of its
// virtual IPs.
func Network(n *api.Network, use *api.NetworkUse, blocks []*api.AddressBlock, tasks []NetworkTask) Object {
	ranges := []Object{}
	for _, b := range blocks {
		ranges = append(ranges, Object{{"Subnet", b.GetPrefix()}})
	}
	if len(blocks) == 0 && n.GetSubnet() != "" {
		ranges = append(ranges, Object{{"Subnet", n.GetSubnet()}})
	}
	byService := map[string][]Object{}
	for _, t := range tasks {
		id := t.Task.GetServiceId()
		byService[id] = append(byService[id], Object{{"Name", t.Task.Name()}, {"ID", t.Task.GetId()}, {"Address", t.Task.GetAddress()},
			{"NodeID", t.Task.GetNodeId()}, {"Node", t.Hostname}, {"Ready", t.Task.GetStatus().GetReady()}})
	}
	services := []Object{}
	for _, m := range use.GetServices() {
		services = append(services, Object{{"Name", m.GetServiceName()}, {"ID", m.GetServiceId()}, {"VIP", m.GetVirtualIp()}, {"Aliases", List(m.GetAliases())},
			{"Tasks", append([]Object{}, byService[m.GetServiceId()]...)}})
	}
	return record(n.GetId(), n.GetMeta(),
		Member{"Name", n.GetName()},
		Member{"Driver", NetworkDriver},
		Member{"Scope", NetworkScope},
		Member{"Internal", n.GetInternal()},
		Member{"Attachable", n.GetAttachable()},
		Member{"Zones", List(n.GetZones())},
		Member{"Labels", labelsOf(n.GetLabels())},
		Member{"Subnet", n.GetSubnet()},
		Member{"MTU", n.GetMtu()},
		Member{"IPAM", Object{{"Config", ranges}}},
		Member{"Services", services},
	)
}

// endpointSpec shows a service's requested endpoint mode and ports.
func endpointSpec(spec *api.ServiceSpec) Object {
	return Object{{"Mode", spec.GetEndpointMode().Word()}, {"Ports", portViews(spec.GetPorts())}}
}

func portViews(ports []*api.PortConfig) []Object {
	views := []Object{}
	for _, p := range ports {
		views = append(views, Object{{"Protocol", p.GetProtocol().Word()}, {"TargetPort", p.GetTarget()}, {"PublishedPort", p.GetPublished()}, {"PublishMode", p.GetMode().Word()},
			{"Zones", List(p.GetZones())}})
		if text := p.RangeText(); text != "" {
			views[len(views)-1] = append(views[len(views)-1], Member{"PublishedRange", text})
		}
	}
	return views
}

func virtualIPs(s *api.Service) []Object {
	views := []Object{}
	for _, ip := range s.GetVirtualIps() {
		views = append(views, Object{{"NetworkID", ip.GetNetworkId()}, {"Addr", ip.GetAddress()}})
	}
	return views
}

// PortsText formats a service's ports as Docker's lists do: "*:80->8080/tcp", or
// "*:80-82->80-82/tcp" for consecutive ports. "host" in place of "*" means that only the tasks'
// nodes answer. If the published port has not been chosen yet, only the target is shown.
func PortsText(ports []*api.PortConfig) string {
	ports = slices.SortedFunc(slices.Values(ports), func(a, b *api.PortConfig) int {
		return cmp.Or(cmp.Compare(a.GetMode(), b.GetMode()), cmp.Compare(a.GetProtocol(), b.GetProtocol()), cmp.Compare(a.GetPublished(), b.GetPublished()), cmp.Compare(a.GetTarget(), b.GetTarget()))
	})
	var out []string
	// run returns how many ports from i on are published in a row, with targets that grow by step.
	run := func(i int, step uint32) (n uint32) {
		first := ports[i]
		for _, p := range ports[i:] {
			if n > 0 && (p.GetMode() != first.GetMode() || p.GetProtocol() != first.GetProtocol() || first.GetPublished() == 0 || p.GetPublished() != first.GetPublished()+n || p.GetTarget() != first.GetTarget()+n*step) {
				break
			}
			n++
		}
		return n
	}
	for i := 0; i < len(ports); {
		first, n := ports[i], run(i, 1)
		text := span(first.GetTarget(), n) + "/" + first.GetProtocol().Word()
		if n == 1 {
			n = run(i, 0)
		}
		i += int(n)
		if first.GetPublished() != 0 {
			by := map[bool]string{true: "host", false: "*"}[first.GetMode() == api.PublishMode_PUBLISH_HOST]
			text = by + ":" + span(first.GetPublished(), n) + "->" + text
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// span returns n ports from first on: "80" or "80-82".
func span(first, n uint32) string {
	if n == 1 {
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d-%d", first, first+n-1)
}

// networksOf shows the networks that a task is to be in.
func networksOf(t *api.TaskSpec) []Object {
	views := []Object{}
	for _, a := range t.GetNetwork().GetNetworks() {
		views = append(views, Object{{"Target", a.GetNetworkId()}, {"Name", a.GetNetworkName()}, {"Aliases", List(a.GetAliases())}})
	}
	return views
}

// attachments shows the networks that a task is in. It has one address in all of them.
func attachments(t *api.Task) []Object {
	views := []Object{}
	for _, a := range t.GetSpec().GetNetwork().GetNetworks() {
		if t.GetAddress() != "" {
			views = append(views, Object{{"Network", Object{{"ID", a.GetNetworkId()}, {"Spec", Object{{"Name", a.GetNetworkName()}}}}}, {"Addresses", []string{t.GetAddress() + "/32"}}})
		}
	}
	return views
}

// nodeNetwork shows a node's part in the cluster's network, or nil if it has none.
func nodeNetwork(n *api.Node, blocks []*api.AddressBlock) Object {
	report := n.GetDescription().GetNetwork()
	if report == nil && n.GetNetwork() == nil {
		return nil
	}
	prefixes := []string{}
	for _, b := range blocks {
		prefixes = append(prefixes, b.GetPrefix())
	}
	return Object{
		{"Number", n.GetNetwork().GetNumber()},
		{"Address", n.GetNetwork().GetAddress()},
		{"Blocks", prefixes},
		{"ReportedAddresses", append([]string{}, report.GetIps()...)},
		{"AddedAddresses", append([]string{}, n.GetAddedIps()...)},
		{"UnconfirmedAddresses", append([]string{}, n.UnconfirmedIPs()...)},
		{"Tunnel", report.GetTunnel()},
		{"Trouble", report.GetTrouble()},
		{"Keys", keyViews(n.GetNetwork().GetKeys())},
		{"ReportedKeys", keyViews(report.GetKeys())},
		{"Families", familiesView(report.GetFamilies())},
	}
}

// familiesView shows what a node's host offers in IPv4 and IPv6, or nil if the node does not say.
func familiesView(f *api.HostFamilies) Object {
	if f == nil {
		return nil
	}
	return Object{
		{"RoutesIPv4", f.RoutesIpv4},
		{"RoutesIPv6", f.RoutesIpv6},
		{"IPv6Addresses", append([]string{}, f.Ipv6Ips...)},
		{"IPv6Obstacle", families.ObstacleOf(f).Word},
	}
}

// keyViews shows public keys of tunnels as WireGuard's tools do.
func keyViews(keys []*api.TunnelKey) []Object {
	views := []Object{}
	for _, k := range keys {
		views = append(views, Object{{"Epoch", k.GetEpoch()}, {"PublicKey", base64.StdEncoding.EncodeToString(k.GetPublicKey())}, {"Port", k.GetPort()}})
	}
	return views
}

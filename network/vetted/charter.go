// Package vetted decides what a guarded node believes of the network state that managers send.
//
// A [Charter] holds what the zone's signers have signed about the network. A [View] is the part of
// a network.State that agrees with the charter. The rules, the tunnels and the DNS server of a
// guarded node see only the view. The package does no I/O.
//
// Invariant: every name in a view leads to an address in the signed pools or subnets, and every
// port is in an order. Managers still say which task has which address, so the node of a task must
// itself enforce the ports that [Charter.Task] returns.
package vetted

import (
	"net/netip"
	"slices"

	"warden"
	"warden/api"
	"warden/guard"
)

// Charter is an api.PlaneCharter with indexes. A Charter never changes.
type Charter struct {
	zone      string
	hostPorts []*api.HostPort
	listed    bool     // see api.TaskPolicy.EgressListed
	egress    []string // the entries of the egress list
	ipv6      bool     // see api.TaskPolicy.Ipv6Allowed
	pools     []netip.Prefix
	routed    []string                      // the pools, then the subnets outside the pools
	networks  map[string]*signedNetwork     // by the result of networkID
	orders    map[string][]*api.ServiceSpec // by service
	ports     map[port]bool
	services  map[string]bool // names in lower case
}

// signedNetwork is a listed network with the DNS names of its services and tasks.
type signedNetwork struct {
	record  *api.Network
	subnet  netip.Prefix
	aliases map[string][]string // by service; has an entry for each service in the network
	names   names
}

// port is a port that an order publishes.
type port struct {
	service           string
	protocol          api.Protocol
	mode              api.PublishMode
	published, target uint32
}

func portOf(service string, p *api.PortConfig) port {
	return port{service, p.GetProtocol(), p.GetMode(), p.GetPublished(), p.GetTarget()}
}

// networkID returns the ID that a network has in a view. Signers sign only the name. With the IDs
// of managers, a task of an internal network could be tied to the table of an open network.
func networkID(name string) string { return guard.Sum([]byte(name)).String()[:warden.IDLength] }

// NewCharter indexes a charter. The caller must not modify the message afterwards.
func NewCharter(signed *api.PlaneCharter) *Charter {
	c := &Charter{zone: signed.GetZone(), hostPorts: signed.GetHostPorts(), networks: map[string]*signedNetwork{},
		orders: map[string][]*api.ServiceSpec{}, ports: map[port]bool{}, services: map[string]bool{},
		listed: signed.GetEgressListed(), egress: signed.GetEgressAllowed(), ipv6: signed.GetIpv6Allowed()}
	for _, text := range signed.GetAddressPools() {
		if pool, err := netip.ParsePrefix(text); err == nil {
			c.pools, c.routed = append(c.pools, pool), append(c.routed, text)
		}
	}
	for _, line := range signed.GetNetworks() {
		id := networkID(line.GetName())
		n := &signedNetwork{record: &api.Network{Id: id, Name: line.GetName(), Internal: line.GetInternal()}, aliases: map[string][]string{}, names: newNames()}
		if n.subnet, _ = netip.ParsePrefix(line.GetSubnet()); n.subnet.IsValid() && !c.hasBlock(line.GetSubnet()) {
			c.routed = append(c.routed, line.GetSubnet())
		}
		c.networks[id] = n
	}
	for _, spec := range signed.GetOrders() {
		c.addOrder(spec)
	}
	return c
}

func (c *Charter) addOrder(spec *api.ServiceSpec) {
	name := spec.GetName()
	c.orders[name], c.services[fold(name)] = append(c.orders[name], spec), true
	for _, p := range spec.GetPorts() {
		c.ports[portOf(name, p)] = true
	}
	for _, a := range spec.GetTask().GetNetwork().GetNetworks() {
		if n := c.networks[networkID(a.GetNetworkName())]; n != nil {
			n.aliases[name] = append(n.aliases[name], a.GetAliases()...)
			n.names.add(spec, a.GetAliases())
		}
	}
}

// hasBlock reports whether the prefix lies within a pool.
func (c *Charter) hasBlock(text string) bool {
	block, err := netip.ParsePrefix(text)
	return err == nil && slices.ContainsFunc(c.pools, func(p netip.Prefix) bool { return p.Bits() <= block.Bits() && p.Contains(block.Addr()) })
}

// hasAddress reports whether the address lies within a pool.
func (c *Charter) hasAddress(text string) bool {
	a, err := netip.ParseAddr(text)
	return err == nil && slices.ContainsFunc(c.pools, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Task checks a task of this node. It returns a copy whose networks have the IDs of a view, and the
// ports of all orders that cover the task. Errors: CodeDenied.
func (c *Charter) Task(task *api.Task) (_ *api.Task, ports []*api.PortConfig, err error) {
	if !c.hasAddress(task.GetAddress()) {
		return nil, nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the address %q is outside the address pools that the owners of zone %s have signed", warden.Clip(task.GetAddress()), c.zone),
			"`wardenctl zone charter "+c.zone+"` shows the signed pools")
	}
	isCovered := false
	for _, spec := range c.orders[task.GetServiceName()] {
		if guard.Covers(spec.GetTask(), task.GetSpec()) {
			isCovered, ports = true, append(ports, spec.GetPorts()...)
		}
	}
	if !isCovered {
		return nil, nil, warden.Errorf(warden.CodeDenied, "", "the signers of zone %s have not signed this spec of service %q", c.zone, warden.Clip(task.GetServiceName()))
	}
	task = api.Clone(task)
	for _, a := range task.GetSpec().GetNetwork().GetNetworks() {
		a.NetworkId = networkID(a.GetNetworkName())
	}
	return task, ports, nil
}

package rules

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
	"warden/api"
	"warden/network"
)

// cluster holds the last applied network state and the local tasks, and derives the set elements
// from them. It is indexed so that the cost of an update depends only on the changed entries.
type cluster struct {
	e        *elements
	routes   *routes
	numbers  map[string]uint32           // by network ID: the number that represents it in sets
	last     uint32                      // the highest network number so far
	internal map[string]bool             // by network ID: whether the network is internal
	services map[network.Entry]*backends // services with a virtual IP, ports or ready tasks
	tasks    map[string]map[string]task  // by scope and ID
	known    map[uint32]knownTask        // by address
	// the published ports that lead to a task; see family.port
	answering map[key]*port
	virtuals  map[uint32]string // the service of each virtual IP
	nodes     *nodeCalls
	gone      map[uint32]bool   // addresses of removed tasks, which may still have connections
	parting   map[uint32]bool   // addresses of tasks that have stopped being ready
	locals    map[string]*local // tasks of this node, by ID
	ports     string            // the ID of the scope of published ports
	isSigned  bool              // see Config.Signed
	subsetState
}

// task is the entry of a local or remote task in one scope.
type task struct {
	service string
	address uint32
	ready   bool
	hasIPv6 bool // the task's node takes IPv6 clients for it
	// silent lists the target ports on which the task does not listen, or from which it is
	// excluded. Published ports do not lead to them. See family.port for the keys.
	silent []key
}

func (t task) equal(o task) bool {
	isSameTask := t.service == o.service && t.address == o.address
	return isSameTask && t.ready == o.ready && t.hasIPv6 == o.hasIPv6 && slices.Equal(t.silent, o.silent)
}

// knownTask is the most recent entry of a task in any scope.
type knownTask struct {
	service string
	ready   bool
	scopes  int // the number of scopes that list the task
}

// local is a task of this node, with the set elements that were derived for it.
type local struct {
	Local
	netns     string // the path of its network namespace; empty if an earlier process attached it
	address   uint32
	hasIPv6   bool     // the task's end of its veth pair has an IPv6 address
	networks  []uint32 // its network numbers, in the order of their indexes in setNetworks
	internal  bool
	published []key
}

func newCluster(e *elements, r *routes) *cluster {
	return &cluster{
		e: e, routes: r, numbers: map[string]uint32{}, internal: map[string]bool{}, services: map[network.Entry]*backends{},
		tasks: map[string]map[string]task{}, known: map[uint32]knownTask{}, gone: map[uint32]bool{}, parting: map[uint32]bool{}, locals: map[string]*local{},
		answering: map[key]*port{}, virtuals: map[uint32]string{}, nodes: newNodeCalls(e),
		subsetState: subsetState{subsets: map[string]uint32{}, unlisted: map[uint32]string{}},
	}
}

// apply updates the set elements for the entries that d lists. It handles removals before
// additions, so that a new entry can reuse the key of a removed one.
func (c *cluster) apply(s *network.State, d network.Delta) {
	c.nodes.apply(s, d.Peers)
	c.cutUnlisted(s, d)
	left, ended := map[uint32]string{}, []uint32(nil)
	for _, e := range d.Tasks {
		old, had := c.tasks[e.Scope][e.ID]
		if next, is := taskOf(s, e); had && (!is || !next.equal(old)) {
			c.removeTask(e, old)
			if !is && c.mayStillRun(s, e, old) {
				left[old.address] = old.service
			} else if !is {
				ended = append(ended, old.address)
			}
		}
	}
	c.unlist(left, ended)
	c.noteSubsets(s, d.Services)
	for _, e := range d.Services {
		if b := c.services[e]; b != nil && !b.same(callsOf(s, e)) {
			c.call(e, b, 0, nil)
		}
	}
	for _, id := range d.Networks {
		c.network(s, id)
	}
	for _, e := range d.Services {
		if virtual, ports := callsOf(s, e); virtual != 0 || ports != nil {
			if b := c.backends(e); !b.same(virtual, ports) {
				c.call(e, b, virtual, ports)
			}
		}
	}
	for _, e := range d.Tasks {
		if _, had := c.tasks[e.Scope][e.ID]; had {
			continue
		}
		if next, is := taskOf(s, e); is {
			c.addTask(e, next)
		}
	}
}

func taskOf(s *network.State, e network.Entry) (task, bool) {
	scope := s.Scopes[e.Scope]
	if scope == nil || scope.Tasks[e.ID] == nil {
		return task{}, false
	}
	in := scope.Tasks[e.ID]
	a, ok := parse4(in.GetAddress())
	t := task{service: in.GetServiceId(), address: a, ready: in.GetReady()}
	if isNetwork(e.Scope) {
		return t, ok
	}
	t.silent = closedPorts(v4, in, in.GetSilent())
	t.hasIPv6 = s.Settings.GetIpv6Allowed() && in.GetIpv6() != nil
	if t.hasIPv6 {
		t.silent = append(t.silent, closedPorts(v6, in, in.GetIpv6().GetSilent())...)
	}
	return t, ok
}

// closedPorts returns the target ports of a task to which no published port leads in a family.
func closedPorts(v family, t *api.TaskEndpoint, silent []*api.HostPort) (closed []key) {
	if t.GetChecked() {
		silent = nil
	}
	for _, p := range slices.Concat(t.GetExcludedPorts(), silent) {
		closed = append(closed, v.port(key{protocolNumber(p.GetProtocol()), p.GetPort()}))
	}
	return closed
}

// callsOf returns how clients reach a service in a scope: by its virtual IP if the scope is a
// network, or by its published ports in the scope of ports.
func callsOf(s *network.State, e network.Entry) (virtual uint32, ports []*api.PortConfig) {
	scope := s.Scopes[e.Scope]
	if scope == nil || scope.Services[e.ID] == nil {
		return 0, nil
	}
	if e.Scope == network.PortsScope(s.Settings.GetZone()) {
		return 0, scope.Services[e.ID].GetPorts()
	}
	virtual, _ = parse4(scope.Services[e.ID].GetVirtualIp())
	return virtual, nil
}

// isNetwork reports whether a scope is a network. The IDs of the other scopes contain a slash.
func isNetwork(scope string) bool { return !strings.Contains(scope, "/") }

func (c *cluster) backends(e network.Entry) *backends {
	if c.services[e] == nil {
		c.services[e] = &backends{}
	}
	return c.services[e]
}

// portsOf returns the ports that a service publishes in the zone of this node.
func (c *cluster) portsOf(service string) []*api.PortConfig {
	if b := c.services[network.Entry{Scope: c.ports, ID: service}]; b != nil {
		return b.ports
	}
	return nil
}

// forget drops a service that has no virtual IP, no published port and no ready task.
func (c *cluster) forget(e network.Entry, b *backends) {
	if b.virtual == 0 && b.ports == nil && len(b.all.addresses) == 0 {
		delete(c.services, e)
	}
}

func (c *cluster) addTask(e network.Entry, t task) {
	if c.tasks[e.Scope] == nil {
		c.tasks[e.Scope] = map[string]task{}
	}
	c.tasks[e.Scope][e.ID] = t
	c.known[t.address] = knownTask{t.service, t.ready, c.known[t.address].scopes + 1}
	delete(c.gone, t.address)
	if n := c.numbers[e.Scope]; n != 0 {
		c.e.put(setMembers, key{n, t.address}, value{})
	}
	if t.ready {
		delete(c.parting, t.address)
		c.enter(c.backends(network.Entry{Scope: e.Scope, ID: t.service}), t, c.locals[e.ID] != nil)
	}
	if l := c.locals[e.ID]; l != nil && l.netns == "" && !c.isSigned {
		c.learn(l, e.Scope, t.service)
	}
}

// learn fills in the service and a network of a task that an earlier process attached.
func (c *cluster) learn(l *local, scope, service string) {
	l.Service = service
	if isNetwork(scope) && !slices.Contains(l.Networks, scope) {
		l.Networks = append(l.Networks, scope)
	}
	c.join(l)
}

func (c *cluster) removeTask(e network.Entry, t task) {
	delete(c.tasks[e.Scope], e.ID)
	k := c.known[t.address]
	k.scopes--
	if c.known[t.address] = k; k.scopes == 0 {
		delete(c.known, t.address)
		c.gone[t.address] = true
	}
	if n := c.numbers[e.Scope]; n != 0 {
		c.e.del(setMembers, key{n, t.address})
	}
	if t.ready {
		c.parting[t.address] = true
	}
	service := network.Entry{Scope: e.Scope, ID: t.service}
	if b := c.services[service]; b != nil && t.ready {
		c.leave(b, t.address)
		c.forget(service, b)
	}
}

// call changes the virtual IP and the published ports of a service.
func (c *cluster) call(e network.Entry, b *backends, virtual uint32, ports []*api.PortConfig) {
	// Remove all backends here, and add them again below with the new virtual IP and ports.
	for i, address := range slices.Backward(b.all.addresses) {
		c.closePorts(b, address)
		if b.virtual != 0 {
			c.place(setVirtualTasks, setVirtual, key{b.virtual}, b.all.addresses[:i], nil, i)
		}
	}
	if b.virtual != 0 {
		c.routes.del(route{tableNodes, single(b.virtual)})
		delete(c.virtuals, b.virtual)
	}
	// This route refuses clients while no task is ready; see the function nowhere.
	if virtual != 0 {
		c.routes.put(route{tableNodes, single(virtual)}, hop{device: passing})
		c.virtuals[virtual] = e.ID
	}
	b.virtual, b.ports = virtual, ports
	for i, address := range b.all.addresses {
		c.openPorts(b, address)
		if virtual != 0 {
			c.place(setVirtualTasks, setVirtual, key{virtual}, b.all.addresses, nil, i)
		}
	}
	c.forget(e, b)
	if e.Scope == c.ports {
		for _, l := range c.locals {
			if l.Service == e.ID {
				c.publish(l)
			}
		}
	}
}

func protocolNumber(p api.Protocol) uint32 {
	if p == api.Protocol_PROTOCOL_UDP {
		return unix.IPPROTO_UDP
	}
	return unix.IPPROTO_TCP
}

// network assigns a number to a new network or drops the number of a removed one, and updates the
// network's local tasks.
func (c *cluster) network(s *network.State, id string) {
	if !isNetwork(id) {
		return
	}
	scope, had := s.Scopes[id], c.numbers[id]
	if scope == nil {
		for _, t := range c.tasks[id] {
			c.e.del(setMembers, key{had, t.address})
		}
		delete(c.numbers, id)
		delete(c.internal, id)
	} else {
		c.internal[id] = scope.Network.GetInternal()
		if had == 0 {
			c.last++
			c.numbers[id] = c.last
			for _, t := range c.tasks[id] {
				c.e.put(setMembers, key{c.last, t.address}, value{})
			}
		}
	}
	for _, l := range c.locals {
		if slices.Contains(l.Networks, id) {
			c.join(l)
		}
	}
}

// attach adds a task of this node.
func (c *cluster) attach(l *local) {
	c.locals[l.TaskID] = l
	delete(c.gone, l.address) // the task may have been detached just before
	c.e.put(setTasks, key{l.address, l.address}, value{})
	c.e.put(setSelf, key{l.address, l.address}, value{})
	c.join(l)
	for scope, tasks := range c.tasks {
		if t := tasks[l.TaskID]; t.ready {
			c.enter(c.backends(network.Entry{Scope: scope, ID: t.service}), t, true)
		}
	}
}

// detach removes a local task. The task gets no new connections, even if the state still lists it
// as ready.
func (c *cluster) detach(l *local) {
	for scope, tasks := range c.tasks {
		if t := tasks[l.TaskID]; t.ready {
			service := network.Entry{Scope: scope, ID: t.service}
			b := c.backends(service)
			c.leave(b, t.address)
			c.forget(service, b)
		}
	}
	c.e.del(setTasks, key{l.address, l.address})
	c.e.del(setSelf, key{l.address, l.address})
	c.e.del(setInternal, key{l.address})
	for i := range l.networks {
		c.e.del(setNetworks, key{l.address, uint32(i)})
	}
	for _, k := range l.published {
		c.e.del(setPublished, k)
	}
	delete(c.locals, l.TaskID)
	c.gone[l.address] = true
}

// join updates the set elements that record which networks a local task is in.
func (c *cluster) join(l *local) {
	var now []uint32
	l.internal = len(l.Networks) > 0 // until one of its networks is known not to be internal
	if c.isSigned && l.netns == "" {
		l.internal = true // the task's orders are unknown until the task is attached again
	}
	for _, id := range l.Networks {
		if n := c.numbers[id]; n != 0 {
			now = append(now, n)
			l.internal = l.internal && c.internal[id]
		}
	}
	for i, n := range now {
		c.e.put(setNetworks, key{l.address, uint32(i)}, value{n})
	}
	for i := len(now); i < len(l.networks); i++ {
		c.e.del(setNetworks, key{l.address, uint32(i)})
	}
	l.networks = now
	if l.internal {
		c.e.put(setInternal, key{l.address}, value{})
	} else {
		c.e.del(setInternal, key{l.address})
	}
	c.publish(l)
}

// publish updates the ports of a local task to which other nodes may pass clients on.
// On a guarded node, they are all ports that clients may reach, in either mode.
func (c *cluster) publish(l *local) {
	for _, k := range l.published {
		c.e.del(setPublished, k)
	}
	l.published = nil
	if l.internal {
		return
	}
	ports := c.portsOf(l.Service)
	if c.isSigned {
		ports = l.Ports
	}
	for _, p := range ports {
		if c.isSigned || !isHostMode(p) {
			k := key{l.address, protocolNumber(p.GetProtocol()), p.GetTarget()}
			l.published = append(l.published, k)
			c.e.put(setPublished, k, value{})
		}
	}
}

// parse4 parses an IPv4 address.
func parse4(s string) (uint32, bool) {
	a, err := netip.ParseAddr(s)
	if err != nil || !a.Unmap().Is4() {
		return 0, false
	}
	return of4(a.Unmap()), true
}

// of4 returns the number of an IPv4 address. For any other address it returns 0, which no task has.
func of4(a netip.Addr) uint32 {
	if !a.Is4() {
		return 0
	}
	b := a.As4()
	return binary.BigEndian.Uint32(b[:])
}

func to4(n uint32) netip.Addr { return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, n))) }

// single returns the /32 prefix of an address.
func single(n uint32) netip.Prefix { return netip.PrefixFrom(to4(n), 32) }

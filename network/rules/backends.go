package rules

import (
	"slices"

	"warden/api"
)

// backends holds the ready tasks of a service in one scope, and the service's virtual IP or
// published ports in that scope.
type backends struct {
	virtual uint32
	ports   []*api.PortConfig
	all     places           // the ready tasks
	here    map[uint32]bool  // the ready tasks of this node, by address
	ipv6    map[uint32]bool  // the ready tasks that take IPv6 clients, by address
	silent  map[uint32][]key // the silent ports of the ready tasks that have any, by address
}

// port holds the tasks that answer at a published port. For a moment, the tasks can belong to two
// services: both publish the port with mode host, and the task of one has not left this node yet.
type port struct {
	places
	targets map[uint32]uint32 // the target port of each task, by address
}

// places is a list of task addresses without gaps, so that a rule can pick a task by a random
// index.
type places struct {
	addresses []uint32
	index     map[uint32]int
}

// add appends an address and returns its index, or -1 if the list already has the address.
func (p *places) add(a uint32) int {
	if _, ok := p.index[a]; ok {
		return -1
	}
	if p.index == nil {
		p.index = map[uint32]int{}
	}
	p.index[a] = len(p.addresses)
	p.addresses = append(p.addresses, a)
	return len(p.addresses) - 1
}

// remove deletes an address and fills the gap with the last address. It returns the index that
// changed, or -1 if the address is not in the list.
func (p *places) remove(a uint32) int {
	i, ok := p.index[a]
	if !ok {
		return -1
	}
	last := len(p.addresses) - 1
	p.addresses[i] = p.addresses[last]
	p.index[p.addresses[i]] = i
	p.addresses = p.addresses[:last]
	delete(p.index, a)
	return i
}

// enter makes a ready task a backend of its service. isHere is true for a task of this node.
func (c *cluster) enter(b *backends, t task, isHere bool) {
	if isHere {
		put(&b.here, t.address, true)
	}
	if t.hasIPv6 {
		put(&b.ipv6, t.address, true)
	}
	if len(t.silent) > 0 {
		put(&b.silent, t.address, t.silent)
	}
	if i := b.all.add(t.address); i >= 0 && b.virtual != 0 {
		c.place(setVirtualTasks, setVirtual, key{b.virtual}, b.all.addresses, nil, i)
	}
	c.openPorts(b, t.address)
}

// leave undoes enter.
func (c *cluster) leave(b *backends, address uint32) {
	i := b.all.remove(address)
	if i < 0 {
		return
	}
	if b.virtual != 0 {
		c.place(setVirtualTasks, setVirtual, key{b.virtual}, b.all.addresses, nil, i)
	}
	c.closePorts(b, address)
	delete(b.here, address)
	delete(b.ipv6, address)
	delete(b.silent, address)
}

// put adds an entry to a map, and allocates the map if it is nil.
func put[V any](m *map[uint32]V, k uint32, v V) {
	if *m == nil {
		*m = map[uint32]V{}
	}
	(*m)[k] = v
}

// familiesOf returns the families in which a ready task takes clients.
func (b *backends) familiesOf(address uint32) []family {
	if b.ipv6[address] {
		return bothFamilies
	}
	return bothFamilies[:1]
}

// openPorts adds a ready task as a backend of its service's published ports. It skips ports on
// which the task does not listen, and skips host-mode ports if the task is on another node.
func (c *cluster) openPorts(b *backends, address uint32) {
	for _, v := range b.familiesOf(address) {
		for _, config := range b.ports {
			isElsewhere := isHostMode(config) && !b.here[address]
			if !isElsewhere && !slices.Contains(b.silent[address], v.port(targetOf(config))) {
				c.openPort(v, config, address)
			}
		}
	}
}

func (c *cluster) openPort(v family, config *api.PortConfig, address uint32) {
	k := published(config)
	p := c.answering[v.port(k)]
	if p == nil {
		p = &port{targets: map[uint32]uint32{}}
		c.answering[v.port(k)] = p
	}
	if isHostMode(config) {
		c.e.put(v.content(setHostMode), k, value{})
	}
	if i := p.add(address); i >= 0 {
		p.targets[address] = config.GetTarget()
		c.place(v.content(setPortTasks), v.content(setPorts), k, p.addresses, p.targets, i)
	}
}

// closePorts undoes openPorts.
func (c *cluster) closePorts(b *backends, address uint32) {
	for _, v := range b.familiesOf(address) {
		for _, config := range b.ports {
			c.closePort(v, published(config), address)
		}
	}
}

func (c *cluster) closePort(v family, k key, address uint32) {
	p := c.answering[v.port(k)]
	if p == nil {
		return
	}
	if i := p.remove(address); i >= 0 {
		delete(p.targets, address)
		c.place(v.content(setPortTasks), v.content(setPorts), k, p.addresses, p.targets, i)
	}
	if len(p.addresses) == 0 {
		delete(c.answering, v.port(k))
		c.e.del(v.content(setHostMode), k)
	}
}

// place updates the nftables maps after index i of the backend list row has changed. In the map
// tasks, it writes element i and deletes the element past the end of the list. In the map sizes, it
// writes the size class of the list. k is the virtual IP or the published port.
func (c *cluster) place(tasks, sizes int, k key, row []uint32, targets map[uint32]uint32, i int) {
	at := func(i int) key { k := k; k[len(sets[sizes%setsCount].key)] = uint32(i); return k }
	if i < len(row) {
		c.e.put(tasks, at(i), value{row[i], targets[row[i]]})
	}
	c.e.del(tasks, at(len(row)))
	if len(row) == 0 {
		c.e.del(sizes, k) // without this element, new connections are refused
	} else {
		c.e.put(sizes, k, value{uint32(sizeOf(len(row)))})
	}
}

func isHostMode(p *api.PortConfig) bool { return p.GetMode() == api.PublishMode_PUBLISH_HOST }

func published(p *api.PortConfig) key { return key{protocolNumber(p.GetProtocol()), p.GetPublished()} }

func targetOf(p *api.PortConfig) key { return key{protocolNumber(p.GetProtocol()), p.GetTarget()} }

// same reports whether the service already has this virtual IP and these ports.
func (b *backends) same(virtual uint32, ports []*api.PortConfig) bool {
	return virtual == b.virtual && slices.EqualFunc(ports, b.ports, func(p, q *api.PortConfig) bool {
		return published(p) == published(q) && p.GetTarget() == q.GetTarget() && p.GetMode() == q.GetMode()
	})
}

package names

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/network/servicehost"
)

// index maps the names in each network to their addresses.
type index struct {
	networks map[string]*members // by ID
	pools    []netip.Prefix      // the cluster's address pools
}

// members are the services and tasks of one network. Names are in lower case.
type members struct {
	name     string
	internal bool
	names    [3]map[string][]*service // by the kind of name, then by name
	services map[string]*service      // by ID
	tasks    map[string]*task         // by ID
	hosts    map[string]*task         // by default host name
	chosen   map[hostKey][]*task      // by the host name that their service chose
	slots    map[slotKey][]*task      // by their service and slot
	owners   map[netip.Addr]string    // the service of each virtual IP
	holders  map[netip.Addr]*task     // the task of each address
}

// A service has three kinds of names. These constants index members.names.
const (
	own = iota
	alias
	certified // the host name from package servicehost
)

type service struct {
	id      string
	name    string
	aliases []string
	virtual netip.Addr
	known   bool // false if only tasks of the service have arrived, but not its record
	ready   []*task
	staying []*task // the tasks that were not told to stop, ready or not
	// early has the ready tasks, and the staying tasks that have no health check. If earlyPeers is
	// set, tasks.SERVICE gives this list to the service's own tasks. All other tasks get the list
	// ready.
	early      []*task
	earlyPeers bool
}

type task struct {
	id, service, slot string
	host              hostKey // the name is "" if the service chose none
	edition           uint32
	address           netip.Addr
	ready, early      bool
	places            [lists]int // the task's index in each list that it is in
}

// take applies a result of the function changes.
func (x *index) take(set *api.NetworkSet) {
	if set.GetSettings() != nil {
		x.pools = nil
		for _, s := range set.GetSettings().GetPools() {
			if p, err := netip.ParsePrefix(s); err == nil {
				x.pools = append(x.pools, p)
			}
		}
	}
	for _, scope := range set.GetScopes() {
		if scope.GetDropped() {
			delete(x.networks, scope.GetId())
			continue
		}
		m := x.setNetwork(scope.GetId(), scope.GetNetwork())
		for _, id := range scope.GetRemoveServices() {
			m.setService(id, nil)
		}
		for _, e := range scope.GetPutServices() {
			m.setService(e.GetServiceId(), e)
		}
		for _, id := range scope.GetRemoveTasks() {
			m.setTask(id, nil)
		}
		for _, e := range scope.GetPutTasks() {
			m.setTask(e.GetTaskId(), e)
		}
	}
}

// setNetwork adds or updates a network.
func (x *index) setNetwork(id string, record *api.Network) *members {
	m := x.networks[id]
	if m == nil {
		m = &members{
			names:    [3]map[string][]*service{{}, {}, {}},
			services: map[string]*service{},
			tasks:    map[string]*task{},
			hosts:    map[string]*task{},
			chosen:   map[hostKey][]*task{},
			slots:    map[slotKey][]*task{},
			owners:   map[netip.Addr]string{},
			holders:  map[netip.Addr]*task{},
		}
		if x.networks == nil {
			x.networks = map[string]*members{}
		}
		x.networks[id] = m
	}
	m.name, m.internal = strings.ToLower(record.GetName()), record.GetInternal()
	return m
}

// setService adds or updates a service, or removes it if e is nil.
func (m *members) setService(id string, e *api.ServiceEndpoint) {
	s := m.services[id]
	if s != nil && s.known {
		remove(m.names[own], s.name, s)
		remove(m.names[certified], servicehost.Of(s.name), s)
		for _, a := range s.aliases {
			remove(m.names[alias], a, s)
		}
		m.disown(s.virtual, s.name)
		s.known = false
	}
	if e == nil {
		m.tidy(id, s)
		return
	}
	if s == nil {
		s = &service{id: id}
		m.services[id] = s
	}
	s.known, s.name, s.aliases, s.earlyPeers = true, strings.ToLower(e.GetName()), nil, e.GetEarlyPeers()
	m.names[own][s.name] = append(m.names[own][s.name], s)
	host := servicehost.Of(s.name)
	m.names[certified][host] = append(m.names[certified][host], s)
	for _, a := range e.GetAliases() {
		if a = strings.ToLower(a); !slices.Contains(s.aliases, a) {
			s.aliases = append(s.aliases, a)
			m.names[alias][a] = append(m.names[alias][a], s)
		}
	}
	s.virtual, _ = netip.ParseAddr(e.GetVirtualIp())
	if s.virtual.IsValid() {
		m.owners[s.virtual] = s.name
	}
}

// setTask adds or updates a task, or removes it if e is nil.
func (m *members) setTask(id string, e *api.TaskEndpoint) {
	if t := m.tasks[id]; t != nil {
		m.removeTask(t)
	}
	address, err := netip.ParseAddr(e.GetAddress())
	if e == nil || err != nil {
		return
	}
	t := &task{id: id, service: e.GetServiceId(), slot: e.GetSlot(), host: hostKey{e.GetHostname(), e.GetStopping()},
		edition: e.GetEdition(), address: address, ready: e.GetReady(), early: e.GetReady() || !e.GetStopping() && !e.GetAwaitsHealth()}
	m.tasks[id], m.hosts[hostname(id)], m.holders[address] = t, t, t
	if t.host.name != "" {
		m.chosen[t.host] = t.enlist(m.chosen[t.host], hostList)
	}
	m.slots[t.slotKey()] = t.enlist(m.slots[t.slotKey()], slotList)
	s := m.services[t.service]
	if s == nil {
		s = &service{id: t.service}
		m.services[t.service] = s
	}
	if t.ready {
		s.ready = t.enlist(s.ready, readyList)
	}
	if t.early {
		s.early = t.enlist(s.early, earlyList)
	}
	if !t.host.stopping {
		s.staying = t.enlist(s.staying, stayingList)
	}
	m.tidy(t.service, s)
}

func (m *members) removeTask(t *task) {
	s := m.services[t.service]
	if t.ready {
		s.ready = t.delist(s.ready, readyList)
	}
	if t.early {
		s.early = t.delist(s.early, earlyList)
	}
	if !t.host.stopping {
		s.staying = t.delist(s.staying, stayingList)
	}
	if t.host.name != "" {
		if m.chosen[t.host] = t.delist(m.chosen[t.host], hostList); len(m.chosen[t.host]) == 0 {
			delete(m.chosen, t.host)
		}
	}
	key := t.slotKey()
	if m.slots[key] = t.delist(m.slots[key], slotList); len(m.slots[key]) == 0 {
		delete(m.slots, key)
	}
	if m.holders[t.address] == t { // the address may have gone to another task
		delete(m.holders, t.address)
	}
	delete(m.tasks, t.id)
	delete(m.hosts, hostname(t.id))
	m.tidy(t.service, s)
}

// tidy removes a service that has neither a record nor a task in one of its lists.
func (m *members) tidy(id string, s *service) {
	if s != nil && !s.known && len(s.ready)+len(s.staying) == 0 {
		delete(m.services, id)
	}
}

// disown removes the reverse entry of a virtual IP, unless the address has since been given to
// another service.
func (m *members) disown(a netip.Addr, name string) {
	if m.owners[a] == name {
		delete(m.owners, a)
	}
}

func remove(from map[string][]*service, name string, s *service) {
	if list := from[name]; len(list) > 1 {
		from[name] = slices.DeleteFunc(slices.Clone(list), func(o *service) bool { return o == s })
	} else {
		delete(from, name)
	}
}

// lookup resolves a lower-case name in the given networks, for a task of the service with the ID
// asker. It returns up to most addresses in random order. known reports whether the name exists; an
// existing name may have no address.
//
// It tries each kind of name with and without a network suffix before it tries the next kind. A
// host name that a service chose therefore shadows no other name. A reserved name can only be the
// certified name of a service or of a slot.
func (x *index) lookup(asker string, networks []string, name string, most int) (found []netip.Addr, known bool) {
	within := func(x *index, networks []string, name string, most int) ([]netip.Addr, bool) {
		return x.within(asker, networks, name, most)
	}
	finders := []finder{within, (*index).peers, (*index).chosenHosts}
	if servicehost.Reserved(name) {
		finders = []finder{(*index).certifiedNames, (*index).slotNames}
	}
	for _, find := range finders {
		if found, known = find(x, networks, name, most); known {
			return found, true
		}
		for i, id := range networks {
			if m := x.networks[id]; m != nil {
				if short, ok := strings.CutSuffix(name, "."+m.name); ok {
					if found, known = find(x, networks[i:i+1], short, most); known {
						return found, true
					}
				}
			}
		}
	}
	return nil, false
}

// finder resolves one kind of name. Its results are those of lookup.
type finder func(x *index, networks []string, name string, most int) ([]netip.Addr, bool)

// certifiedNames resolves the host names that the certificates of services have.
func (x *index) certifiedNames(networks []string, name string, most int) ([]netip.Addr, bool) {
	for _, id := range networks {
		if m := x.networks[id]; m != nil && len(m.names[certified][name]) > 0 {
			return entrances(m.names[certified][name], most), true
		}
	}
	return nil, false
}

// entrances returns the virtual IP of each service, or its ready tasks if it has no virtual IP.
func entrances(of []*service, most int) []netip.Addr {
	return addresses(of, most, func(list []netip.Addr, s *service) []netip.Addr {
		if s.virtual.IsValid() {
			return append(list, s.virtual)
		}
		return sample(list, s.ready, most)
	})
}

// within resolves the names of services and the default host names of tasks. It tries the form
// tasks.NAME first, so that a service called "tasks.NAME" cannot shadow the tasks of the service
// NAME.
func (x *index) within(asker string, networks []string, name string, most int) ([]netip.Addr, bool) {
	tasks := func(list []netip.Addr, s *service) []netip.Addr {
		if s.earlyPeers && s.id == asker {
			return sample(list, s.early, most)
		}
		return sample(list, s.ready, most)
	}
	if short, ok := strings.CutPrefix(name, "tasks."); ok {
		if s := x.services(networks, short); len(s) > 0 {
			return addresses(s, most, tasks), true
		}
	}
	if s := x.services(networks, name); len(s) > 0 {
		return entrances(s, most), true
	}
	for _, id := range networks {
		if m := x.networks[id]; m != nil && m.hosts[name] != nil {
			return []netip.Addr{m.hosts[name].address}, true
		}
	}
	return nil, false
}

// services returns the services with the given name from the first network that has any. If no
// service has the name, it searches the aliases in the same way.
func (x *index) services(networks []string, name string) []*service {
	for _, kind := range [...]int{own, alias} {
		for _, id := range networks {
			if m := x.networks[id]; m != nil && len(m.names[kind][name]) > 0 {
				return m.names[kind][name]
			}
		}
	}
	return nil
}

// addresses returns the addresses of up to most of the services, in random order. add appends the
// addresses of one service.
func addresses(of []*service, most int, add func([]netip.Addr, *service) []netip.Addr) []netip.Addr {
	var list []netip.Addr
	first := rand.IntN(len(of))
	for i := range min(len(of), most) {
		list = add(list, of[(first+i)%len(of)])
	}
	rand.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	return list
}

// owner returns the name of an address in these networks, or "" if it has none.
func (x *index) owner(networks []string, a netip.Addr) string {
	for _, id := range networks {
		switch m := x.networks[id]; {
		case m == nil:
		case m.holders[a] != nil:
			return m.reverseName(m.holders[a]) + "." + m.name
		case m.owners[a] != "":
			return m.owners[a] + "." + m.name
		}
	}
	return ""
}

// ours reports whether an address belongs to the cluster.
func (x *index) ours(a netip.Addr) bool {
	return slices.ContainsFunc(x.pools, func(p netip.Prefix) bool { return p.Contains(a) })
}

// closed reports whether a task in these networks is cut off from the outside, because all of them
// are internal. A network that is not known yet counts as internal.
func (x *index) closed(networks []string) bool {
	for _, id := range networks {
		if m := x.networks[id]; m != nil && !m.internal {
			return false
		}
	}
	return len(networks) > 0
}

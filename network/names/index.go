package names

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/network"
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
	names    [2]map[string][]*service // names[own] is keyed by service name, names[alias] by alias
	services map[string]*service      // by ID
	tasks    map[string]*task         // by ID
	hosts    map[string]*task         // by host name
	owners   map[netip.Addr]string    // host name or service of each address
}

// A service has two kinds of names. These constants index members.names.
const (
	own = iota
	alias
)

type service struct {
	name    string
	aliases []string
	virtual netip.Addr
	known   bool // false if only tasks of the service have arrived, but not its record
	ready   []*task
}

type task struct {
	host    string
	address netip.Addr
	service string
	place   int // index in service.ready, or -1 if the task is not ready
}

func (x *index) update(state *network.State, d network.Delta) {
	if d.Settings {
		x.pools = nil
		for _, s := range state.Settings.GetPools() {
			if p, err := netip.ParsePrefix(s); err == nil {
				x.pools = append(x.pools, p)
			}
		}
	}
	for _, id := range d.Networks {
		if warden.ValidID(id) { // only the scopes of networks have a valid ID
			x.setNetwork(id, state.Scopes[id])
		}
	}
	for _, e := range d.Services {
		if m := x.networks[e.Scope]; m != nil {
			m.setService(e.ID, state.Scopes[e.Scope].Services[e.ID])
		}
	}
	for _, e := range d.Tasks {
		if m := x.networks[e.Scope]; m != nil {
			m.setTask(e.ID, state.Scopes[e.Scope].Tasks[e.ID])
		}
	}
}

// setNetwork adds or updates a network, or removes it if scope is nil.
func (x *index) setNetwork(id string, scope *network.Scope) {
	if scope == nil {
		delete(x.networks, id)
		return
	}
	m := x.networks[id]
	if m == nil {
		m = &members{
			names:    [2]map[string][]*service{{}, {}},
			services: map[string]*service{},
			tasks:    map[string]*task{},
			hosts:    map[string]*task{},
			owners:   map[netip.Addr]string{},
		}
		if x.networks == nil {
			x.networks = map[string]*members{}
		}
		x.networks[id] = m
	}
	m.name = strings.ToLower(scope.Network.GetName())
	m.internal = scope.Network == nil || scope.Network.GetInternal()
}

// setService adds or updates a service, or removes it if e is nil.
func (m *members) setService(id string, e *api.ServiceEndpoint) {
	s := m.services[id]
	if s != nil && s.known {
		remove(m.names[own], s.name, s)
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
		s = &service{}
		m.services[id] = s
	}
	s.known, s.name, s.aliases = true, strings.ToLower(e.GetName()), nil
	m.names[own][s.name] = append(m.names[own][s.name], s)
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
		s := m.services[t.service]
		if t.place >= 0 {
			last := s.ready[len(s.ready)-1]
			s.ready[t.place], last.place = last, t.place
			s.ready[len(s.ready)-1] = nil
			s.ready = s.ready[:len(s.ready)-1]
		}
		m.disown(t.address, t.host)
		delete(m.tasks, id)
		delete(m.hosts, t.host)
		m.tidy(t.service, s)
	}
	address, err := netip.ParseAddr(e.GetAddress())
	if e == nil || err != nil {
		return
	}
	t := &task{host: hostname(id), address: address, service: e.GetServiceId(), place: -1}
	m.tasks[id], m.hosts[t.host], m.owners[address] = t, t, t.host
	if e.GetReady() {
		s := m.services[t.service]
		if s == nil {
			s = &service{}
			m.services[t.service] = s
		}
		t.place = len(s.ready)
		s.ready = append(s.ready, t)
	}
}

// tidy removes a service that has neither a record nor a ready task.
func (m *members) tidy(id string, s *service) {
	if s != nil && !s.known && len(s.ready) == 0 {
		delete(m.services, id)
	}
}

// disown removes the reverse entry of an address, unless the address has since been given to
// another task or service.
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

// lookup resolves a lower-case name in the given networks. It returns up to most addresses in
// random order. known reports whether the name exists; an existing name may have no address.
func (x *index) lookup(networks []string, name string, most int) (found []netip.Addr, known bool) {
	if found, known = x.within(networks, name, most); known {
		return found, true
	}
	for i, id := range networks {
		if m := x.networks[id]; m != nil {
			if short, ok := strings.CutSuffix(name, "."+m.name); ok {
				if found, known = x.within(networks[i:i+1], short, most); known {
					return found, true
				}
			}
		}
	}
	return nil, false
}

// within is like lookup for a name that has no network suffix. It tries the form tasks.NAME first,
// so that a service called "tasks.NAME" cannot shadow the tasks of the service NAME.
func (x *index) within(networks []string, name string, most int) ([]netip.Addr, bool) {
	if short, ok := strings.CutPrefix(name, "tasks."); ok {
		if s := x.services(networks, short); len(s) > 0 {
			return addresses(s, true, most), true
		}
	}
	if s := x.services(networks, name); len(s) > 0 {
		return addresses(s, false, most), true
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
	for kind := range 2 {
		for _, id := range networks {
			if m := x.networks[id]; m != nil && len(m.names[kind][name]) > 0 {
				return m.names[kind][name]
			}
		}
	}
	return nil
}

// addresses returns up to most addresses of the services, in random order. It uses the virtual IP
// of a service, or the addresses of its ready tasks if tasks is true or there is no virtual IP.
func addresses(of []*service, tasks bool, most int) []netip.Addr {
	var list []netip.Addr
	first := rand.IntN(len(of))
	for i := range min(len(of), most) {
		s := of[(first+i)%len(of)]
		if s.virtual.IsValid() && !tasks {
			list = append(list, s.virtual)
		} else if n := len(s.ready); n > 0 {
			start := rand.IntN(n)
			for k := range min(n, most-len(list)) {
				list = append(list, s.ready[(start+k)%n].address)
			}
		}
	}
	rand.Shuffle(len(list), func(i, k int) { list[i], list[k] = list[k], list[i] })
	return list
}

// owner returns the name of an address in these networks, or "" if it has none.
func (x *index) owner(networks []string, a netip.Addr) string {
	for _, id := range networks {
		if m := x.networks[id]; m != nil && m.owners[a] != "" {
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

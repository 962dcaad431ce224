package names

import (
	"math/rand/v2"
	"net/netip"
	"strings"

	"warden"
	"warden/internal/network/servicehost"
)

// This file resolves the names with which tasks find each other before they are ready.

// allPrefix begins the name that lists the tasks of a service, ready or not. No alias and no host
// name can begin with "tasks.".
const allPrefix = "tasks.all."

// A task can be in one list of each kind. These constants index task.places.
const (
	readyList   = iota // service.ready
	stayingList        // service.staying
	earlyList          // service.early
	hostList           // a list in members.chosen
	slotList           // a list in members.slots
	lists
)

// enlist appends the task to a list of the given kind.
func (t *task) enlist(list []*task, kind int) []*task {
	t.places[kind] = len(list)
	return append(list, t)
}

// delist removes the task from a list of the given kind, in constant time.
func (t *task) delist(list []*task, kind int) []*task {
	end := len(list) - 1
	last := list[end]
	list[t.places[kind]], last.places[kind] = last, t.places[kind]
	list[end] = nil
	return list[:end]
}

// sample adds addresses of the tasks to list, from a random task on, until list has most addresses.
func sample(list []netip.Addr, tasks []*task, most int) []netip.Addr {
	if n := len(tasks); n > 0 {
		start := rand.IntN(n)
		for k := range min(n, most-len(list)) {
			list = append(list, tasks[(start+k)%n].address)
		}
	}
	return list
}

// peers resolves SERVICE.SLOT.TASK and tasks.all.NAME.
func (x *index) peers(networks []string, name string, most int) ([]netip.Addr, bool) {
	taskID := name[strings.LastIndexByte(name, '.')+1:]
	for _, id := range networks {
		if m := x.networks[id]; m != nil && m.tasks[taskID] != nil && m.fullName(m.tasks[taskID]) == name {
			return []netip.Addr{m.tasks[taskID].address}, true
		}
	}
	if short, ok := strings.CutPrefix(name, allPrefix); ok {
		if of := x.services(networks, short); len(of) > 0 {
			return addresses(of, most, func(list []netip.Addr, s *service) []netip.Addr { return sample(list, s.staying, most) }), true
		}
	}
	return nil, false
}

// fullName returns SERVICE.SLOT.TASK, or "" if the slot or the service is not known.
func (m *members) fullName(t *task) string {
	s := m.services[t.service]
	if t.slot == "" || s == nil || !s.known {
		return ""
	}
	return s.name + "." + t.slot + "." + t.id
}

// reverseName returns the name that a reverse lookup gives for the task, without the network. New
// services get Docker's answer, and older services keep theirs.
func (m *members) reverseName(t *task) string {
	if name := m.fullName(t); name != "" && t.edition >= warden.FirstEdition {
		return name
	}
	return hostname(t.id)
}

// hostKey identifies the tasks that have the same chosen host name and are all stopping, or all
// not.
type hostKey struct {
	name     string
	stopping bool
}

// chosenHosts resolves a host name that services chose, to all tasks that have this name in the
// first network with such a task. A stopping task yields to its successor, because the old task of
// a failed node stays listed for a while.
func (x *index) chosenHosts(networks []string, name string, most int) ([]netip.Addr, bool) {
	for _, id := range networks {
		m := x.networks[id]
		if m == nil {
			continue
		}
		for _, stopping := range []bool{false, true} {
			if tasks := m.chosen[hostKey{name, stopping}]; len(tasks) > 0 {
				return sample(nil, tasks, most), true
			}
		}
	}
	return nil, false
}

// slotKey identifies the tasks of one slot that are all stopping, or all not.
type slotKey struct {
	service, slot string
	stopping      bool
}

func (t *task) slotKey() slotKey { return slotKey{t.service, t.slot, t.host.stopping} }

// slotNames resolves the name of a slot to its tasks, ready or not. As in chosenHosts, a stopping
// task yields to its successor.
func (x *index) slotNames(networks []string, name string, most int) ([]netip.Addr, bool) {
	slot, host, ok := servicehost.CutSlot(name)
	for _, id := range networks {
		m := x.networks[id]
		if !ok || m == nil {
			continue
		}
		for _, stopping := range []bool{false, true} {
			for _, s := range m.names[certified][host] {
				if tasks := m.slots[slotKey{s.id, slot, stopping}]; len(tasks) > 0 {
					return sample(nil, tasks, most), true
				}
			}
		}
	}
	return nil, false
}

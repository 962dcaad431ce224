package scheduler

import (
	"slices"

	"warden"
)

// filter is the first one that a node did not pass, in the order of the filters.
type filter int

const (
	fits filter = iota
	otherZone
	secretZone
	elsewhere // it has not the volume that the task is bound to
	moving
	inactive
	down
	constraint
	unable
	platform
	lonely    // it lacks a task that this one is to be with
	barred    // it has one that this one must not be with, or that must not be with this one
	enough    // it has as many tasks of the service as that wants on one node
	portTaken // the first of those that room returns
	full
	noAddress
	noCPU
	noMemory
	noGeneric
)

// Belongs reports whether the node may hold a task of the group for good: zone, zones of the secrets and constraints. Whether
// it is ready, active and has room does not matter here. If not, why completes a sentence about the node: `in zone "a", not "b"`. Pure.
func Belongs(n Node, g Group) (ok bool, why string) {
	f, at := lasting(&n, &g)
	if f == fits {
		return true, ""
	}
	return false, refused{by: f, at: at, zone: n.Zone, nodes: 1}.fault(&g)
}

// lasting goes through the filters that do not depend on the moment.
func lasting(n *Node, g *Group) (filter, int) {
	switch {
	case n.Zone != g.Zone:
		return otherZone, 0
	case !secretsMayEnter(g):
		return secretZone, 0
	}
	for i := range g.Constraints {
		if !g.Constraints[i].matches(n) {
			return constraint, i
		}
	}
	return fits, 0
}

// room says what the node has too little of for a task of the group. How many of the service it may have, the placer knows.
func (n *host) room(g *Group) filter {
	switch {
	case len(g.Ports) > 0 && slices.ContainsFunc(g.Ports, n.taken):
		return portTaken
	case n.tasks >= warden.AssignTasksMax:
		return full
	case g.Needs&Connect != 0 && n.Addresses > 0 && n.addresses >= n.Addresses:
		return noAddress
	case g.NanoCPUs > 0 && n.cpu < g.NanoCPUs:
		return noCPU
	case g.MemoryBytes > 0 && n.memory < g.MemoryBytes:
		return noMemory
	case len(g.Generic) > 0 && slices.ContainsFunc(g.Generic, n.lacks):
		return noGeneric
	}
	return fits
}

// lacks reports whether fewer are free.
func (n *host) lacks(want Generic) bool { return n.left(want.Kind) < want.Count }

// left returns how many generic resources of the kind are free.
func (n *host) left(kind string) int64 { return max(0, *n.stock(kind)) }

// stock returns the counter of the free generic resources of the kind. It is valid until the next call.
func (n *host) stock(kind string) *int64 {
	for i := range n.generic {
		if n.generic[i].Kind == kind {
			return &n.generic[i].Count
		}
	}
	n.generic = append(n.generic, Generic{kind, n.Generic[kind] - n.UsedGeneric[kind]})
	return &n.generic[len(n.generic)-1].Count
}

// taken reports whether a task of the node has the port.
func (n *host) taken(p Port) bool { return n.Ports[p] || n.ports[p] }

// secretsMayEnter reports whether each secret of the group may enter its zone.
func secretsMayEnter(g *Group) bool {
	for _, zones := range g.SecretZones {
		if len(zones) > 0 && !slices.Contains(zones, g.Zone) {
			return false
		}
	}
	return true
}

package scheduler

import (
	"slices"

	"warden"
)

// filter identifies the check that rejected a node. The constants are in the order in which the
// checks are applied.
type filter int

const (
	fits filter = iota
	otherZone
	secretZone
	elsewhere // the node lacks the volume that the task is bound to
	moving
	inactive
	down
	constraint
	unable
	platform
	lonely  // the node lacks a task that an affinity requires
	barred  // an anti-affinity of this task, or of a task on the node, forbids the node
	enough  // the node already has Group.MaxPerNode tasks of the service
	written // the node is in Group.Written
	diskFull
	portTaken // this filter and all that follow are the results of host.room
	full
	noAddress
	noCPU
	noMemory
	noGeneric
)

// Belongs reports whether a task of the group may stay on the node in the long term. It checks the
// zone, the zones of the secrets, and the constraints. It ignores whether the node is ready, is
// active or has room. If ok is false, why is a phrase about the node, such as `in zone "a", not
// "b"`.
func Belongs(n Node, g Group) (ok bool, why string) {
	f, at := lasting(&n, &g)
	if f == fits {
		return true, ""
	}
	return false, refused{by: f, at: at, zone: n.Zone, nodes: 1}.phrase(&g)
}

// lasting applies the filters that do not depend on the node's current load or availability. It
// returns the first filter that fails and, for a constraint, the index of the constraint.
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

// room returns the first resource that the node lacks for another task of the group, or fits if it
// lacks none. room does not check MaxPerNode, because the placer counts the tasks of each service.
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

// lacks reports whether the node has fewer free units of the generic resource than want.Count.
func (n *host) lacks(want Generic) bool { return n.left(want.Kind) < want.Count }

// left returns how many generic resources of the kind are free.
func (n *host) left(kind string) int64 { return max(0, *n.stock(kind)) }

// stock returns a pointer to the number of free generic resources of the kind. The pointer is valid
// until the next call.
func (n *host) stock(kind string) *int64 {
	for i := range n.generic {
		if n.generic[i].Kind == kind {
			return &n.generic[i].Count
		}
	}
	n.generic = append(n.generic, Generic{kind, n.Generic[kind] - n.UsedGeneric[kind]})
	return &n.generic[len(n.generic)-1].Count
}

// taken reports whether a task on the node already uses the port.
func (n *host) taken(p Port) bool { return n.Ports[p] || n.ports[p] }

// secretsMayEnter reports whether all secrets of the group are allowed in the group's zone.
func secretsMayEnter(g *Group) bool {
	for _, zones := range g.SecretZones {
		if len(zones) > 0 && !slices.Contains(zones, g.Zone) {
			return false
		}
	}
	return true
}

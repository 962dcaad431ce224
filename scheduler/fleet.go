package scheduler

import (
	"maps"
	"slices"
	"strings"
)

// Fleet is a set of nodes that keeps the scheduler's indexes from one placement to the next. It
// decides exactly as the function Place does, but reads only the nodes that have changed. It reads
// all nodes again after a node was added or removed, or got other abilities or other values for
// constraints.
//
// The zero value has no nodes. A Fleet is not safe for concurrent use.
type Fleet struct {
	nodes  []*Node // sorted by ID, like placer.nodes
	placer *placer // nil if it must be built again
	stale  set     // the nodes whose entries in placer are outdated
	// services holds the IDs of the services that may have entries for the stale nodes.
	services map[string]bool
	stocked  set // the nodes that have volumes
}

// Put adds the node, or replaces the node with the same ID. It ignores n.Favour. The caller must
// not modify the node's maps afterwards.
func (f *Fleet) Put(n Node) {
	n.Favour = 0
	i, found := f.find(n.ID)
	switch {
	case !found:
		f.nodes, f.placer = slices.Insert(f.nodes, i, nil), nil
	case f.placer != nil && sameKind(f.nodes[i], &n):
		f.stale.add(i)
	default:
		f.placer = nil
	}
	f.nodes[i] = &n
}

// Remove removes the node with the ID, if there is one.
func (f *Fleet) Remove(id string) {
	if i, found := f.find(id); found {
		f.nodes, f.placer = slices.Delete(f.nodes, i, i+1), nil
	}
}

// Place is like the function Place. The placements are proposals, so they do not count in later
// calls. The caller records those that take effect with Put.
func (f *Fleet) Place(groups []Group) (placed []Placement, unplaced []Unplaced) {
	if f.placer == nil {
		f.build()
	} else {
		f.refresh()
	}
	placed, unplaced = f.placer.placeAll(groups)
	for _, p := range placed {
		i, _ := f.find(p.NodeID)
		f.stale.add(i)
	}
	for i := range groups {
		f.services[groups[i].ServiceID] = true
	}
	f.placer.trim()
	return placed, unplaced
}

func (f *Fleet) find(id string) (int, bool) {
	return slices.BinarySearchFunc(f.nodes, id, func(n *Node, id string) int { return strings.Compare(n.ID, id) })
}

// sameKind reports whether two versions of a node agree in all fields from which the placer derives
// its zones and its caches.
func sameKind(a, b *Node) bool {
	return a.Hostname == b.Hostname && a.Role == b.Role && a.Zone == b.Zone && a.IP == b.IP &&
		a.OS == b.OS && a.Arch == b.Arch && a.Variant == b.Variant && a.Can == b.Can &&
		maps.Equal(a.Labels, b.Labels) && maps.Equal(a.EngineLabels, b.EngineLabels)
}

func (f *Fleet) build() {
	f.placer, f.services = placerOf(f.nodes), make(map[string]bool)
	f.stale, f.stocked = newSet(len(f.nodes)), newSet(len(f.nodes))
	for i, n := range f.nodes {
		if len(n.Volumes) > 0 {
			f.stocked.add(i)
		}
	}
}

// refresh takes the stale nodes out of the placer, and enters their current versions.
func (f *Fleet) refresh() {
	p := f.placer
	for i := range f.stocked.all { // A group may have reserved a volume on any of these nodes.
		f.stale.add(i)
	}
	clear(f.stocked)
	clear(p.volumes)
	p.waits, p.lowest = nil, 0
	p.withdraw(f.stale, f.services)
	for i := range f.stale.all {
		if p.enter(i, f.nodes[i]); len(f.nodes[i].Volumes) > 0 {
			f.stocked.add(i)
		}
	}
	clear(f.stale)
	f.services = make(map[string]bool)
}

// withdraw undoes enter and all placements for the nodes, apart from their volumes. services must
// hold the services of those placements, and withdraw adds to it.
func (p *placer) withdraw(nodes set, services map[string]bool) {
	for i := range nodes.all {
		n := &p.nodes[i]
		p.put(i, n.tasks, -1)
		for id := range n.ServiceTasks {
			services[id] = true
		}
		for id := range n.RecentFailures {
			services[id] = true
		}
	}
	for _, s := range []set{p.ready, p.active, p.staying, p.writable, p.short} {
		s.without(nodes)
	}
	for id := range services {
		s := p.service(id)
		s.tasks = slices.DeleteFunc(s.tasks, func(on taskCount) bool { return nodes.has(int(on.node)) })
		maps.DeleteFunc(s.failures, func(i int32, _ int) bool { return nodes.has(int(i)) })
		maps.DeleteFunc(s.unfit, func(i int32, _ bool) bool { return nodes.has(int(i)) })
		if len(s.tasks)+len(s.failures) == 0 {
			delete(p.services, id)
		}
	}
	for a, c := range p.has {
		c.nodes.without(nodes)
		c.stays.without(nodes)
		if c.size = c.stays.size(); c.nodes.empty() {
			delete(p.has, a)
		}
	}
	for a, s := range p.bars {
		if s.without(nodes); s.empty() {
			delete(p.bars, a)
		}
	}
}

// The number of entries that each cache of a Fleet may keep between two placements.
const (
	keptSetsMax    = 256 // an entry has one bit for each node
	keptIndexesMax = 4   // an entry has up to one list or set for each node
)

// trim empties each cache that is too large to keep. The keys come from the specs of services, so
// nothing else bounds their number.
func (p *placer) trim() {
	clearAbove(p.meet, keptSetsMax)
	clearAbove(p.able, keptSetsMax)
	clearAbove(p.runs, keptSetsMax)
	clearAbove(p.values, keptIndexesMax)
	clearAbove(p.partitions, keptIndexesMax)
	p.batch = batch{} // It points to the caller's groups.
}

func clearAbove[K comparable, V any](m map[K]V, most int) {
	if len(m) > most {
		clear(m)
	}
}

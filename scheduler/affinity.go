package scheduler

import (
	"slices"

	"warden"
)

// Affinity selects the tasks that another task must, or must not, share a node with.
type Affinity = warden.Affinity

// company records which nodes run a task that matches one affinity.
type company struct {
	nodes set
	stays set // the nodes where such a task is not being stopped
	size  int // the number of nodes in stays
}

func (c *company) add(i int, stays bool) {
	c.nodes.add(i)
	if stays && !c.stays.has(i) {
		c.stays.add(i)
		c.size++
	}
}

// with returns the nodes that run a task which matches the affinity a.
func (p *placer) with(a Affinity) *company {
	c := p.has[a]
	if c == nil {
		c = &company{nodes: newSet(len(p.nodes)), stays: newSet(len(p.nodes))}
		p.has[a] = c
	}
	return c
}

// without returns the nodes that run a task whose anti-affinities include a.
func (p *placer) without(a Affinity) set {
	s := p.bars[a]
	if s == nil {
		s = newSet(len(p.nodes))
		p.bars[a] = s
	}
	return s
}

// shuns reports whether the group's tasks match one of their own anti-affinities, so that no two of
// them can share a node.
func (g *Group) shuns() bool {
	return len(g.Without) > 0 && slices.ContainsFunc(g.Without, func(a Affinity) bool { return slices.Contains(g.Is, a) })
}

// separate applies anti-affinities in both directions. It removes a node from s if the node runs a
// task that the group must avoid, or a task that must avoid the group.
func (p *placer) separate(s set, g *Group) {
	for _, a := range g.Without {
		s.without(p.with(a).nodes)
	}
	for _, a := range g.Is {
		if !g.Unbarred {
			s.without(p.without(a))
		}
	}
}

// accompany removes from s the nodes that do not satisfy all affinities of the group.
//
// If the group's own tasks match an affinity, and no matching task runs in the zone yet, accompany
// skips that affinity and returns true. The first task that is placed then determines the node for
// the others.
func (p *placer) accompany(s set, g *Group) (begins bool) {
	for _, a := range g.With {
		if there := p.with(a).stays; slices.Contains(g.Is, a) && !there.meets(p.zones[g.Zone]) {
			begins = true
		} else {
			s.keep(there)
		}
	}
	return begins
}

// join retries the unplaced tasks that have affinities, because the tasks that they need may have
// been placed after them. It repeats until no more tasks can be placed.
func (p *placer) join(groups []Group, done []int, placed *[]Placement) {
	// look counts the nodes that satisfy each affinity of a group. seen holds that count at the
	// group's last attempt, so that a group is retried only if the count has grown.
	seen := make(map[int]int)
	look := func(g *Group) (all int) {
		for _, a := range g.With {
			all += p.with(a).size
		}
		return all
	}
	for again := true; again; {
		again = false
		for i := range groups {
			g := &groups[i]
			if len(g.With) == 0 || done[i] == len(g.TaskIDs) {
				continue
			}
			if now := look(g); now > seen[i] {
				seen[i] = now
				p.release(g)
				got := p.group(g, g.TaskIDs[done[i]:], placed)
				done[i] += got
				again = again || got > 0
			}
		}
	}
}

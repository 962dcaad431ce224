package scheduler

import (
	"slices"

	"warden"
)

// Affinity is a rule of where tasks run that names others.
type Affinity = warden.Affinity

// company is the nodes with a task that an affinity names.
type company struct {
	nodes set
	stays set // those with one that is not being stopped
	size  int // of stays
}

func (c *company) add(i int, stays bool) {
	c.nodes.add(i)
	if stays && !c.stays.has(i) {
		c.stays.add(i)
		c.size++
	}
}

// with returns the nodes with such a task.
func (p *placer) with(a Affinity) *company {
	c := p.has[a]
	if c == nil {
		c = &company{nodes: newSet(len(p.nodes)), stays: newSet(len(p.nodes))}
		p.has[a] = c
	}
	return c
}

// without returns the nodes with a task that must not be with such a one.
func (p *placer) without(a Affinity) set {
	s := p.bars[a]
	if s == nil {
		s = newSet(len(p.nodes))
		p.bars[a] = s
	}
	return s
}

// shuns reports whether no two tasks of the group can be on one node.
func (g *Group) shuns() bool {
	return len(g.Without) > 0 && slices.ContainsFunc(g.Without, func(a Affinity) bool { return slices.Contains(g.Is, a) })
}

// separate leaves the nodes in s without tasks that the group's must not be with, and without such that must not be with these.
func (p *placer) separate(s set, g *Group) {
	for _, a := range g.Without {
		s.without(p.with(a).nodes)
	}
	for _, a := range g.Is {
		s.without(p.without(a))
	}
}

// accompany leaves the nodes in s with all tasks that the group's want to be with. Those that it has itself need not be there yet: then it
// returns true, and the first task that is placed decides for the others.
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

// join places tasks whose company has found a node since they were looked at.
func (p *placer) join(groups []Group, done []int, placed *[]Placement) {
	seen := make(map[int]int) // by group: how much company there was at the last look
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

package scheduler

import (
	"hash/fnv"
	"math/bits"
	"slices"
)

// round places tasks of one group.
type round struct {
	*placer
	g      *Group
	s      *service
	placed *[]Placement
	parts  []*partition // by the labels that the group spreads over
	is     []*company   // by g.Is
	barred []set        // by g.Without
	most   int          // tasks of the service at which a node takes no more; 0: not limited
}

// begin marks what the nodes have of the group's service, and looks up what all its tasks need. There is one round at a time.
func (p *placer) begin(g *Group, placed *[]Placement) *round {
	x := &p.round
	*x = round{placer: p, g: g, s: p.service(g.ServiceID), placed: placed, parts: x.parts[:0], is: x.is[:0], barred: x.barred[:0], most: g.MaxPerNode}
	if g.shuns() {
		x.most = 1
	}
	for _, a := range g.Is {
		x.is = append(x.is, p.with(a))
	}
	for _, a := range g.Without {
		x.barred = append(x.barred, p.without(a))
	}
	for _, on := range x.s.tasks {
		p.known.add(int(on.node))
		p.copies[on.node] = int(on.tasks)
	}
	for i := range x.s.failures {
		p.known.add(int(i))
	}
	x.divide()
	return x
}

// end notes what the nodes have of the service, and removes the marks.
func (x *round) end() {
	for i, on := range x.s.tasks {
		x.s.tasks[i].tasks, x.copies[on.node] = int32(x.copies[on.node]), 0
	}
	clear(x.known)
	for _, p := range x.parts {
		p.reset()
	}
}

// dropFull leaves the nodes in among that have fewer tasks of the service than the group wants on one.
func (s *service) dropFull(among set, g *Group) {
	if g.MaxPerNode > 0 {
		for _, on := range s.tasks {
			if int(on.tasks) >= g.MaxPerNode {
				among.drop(int(on.node))
			}
		}
	}
}

// give gives the node a task, and reports whether it would take one more.
func (x *round) give(i int, id string) bool {
	x.take(i, x.g, id, x.placed)
	for _, c := range x.is {
		c.add(i, true)
	}
	for _, s := range x.barred {
		s.add(i)
	}
	if x.copies[i]++; x.copies[i] == 1 {
		x.s.tasks = append(x.s.tasks, share{node: int32(i)})
	}
	x.known.add(i)
	for _, p := range x.parts {
		p.count(i, 1)
	}
	if x.most > 0 && x.copies[i] >= x.most {
		x.fit.drop(i)
		return false
	}
	return x.nodes[i].room(x.g) == fits
}

// choose gives tasks to the nodes in among, as the strategy says, and returns how many it placed.
func (x *round) choose(among set, ids []string) int {
	switch x.g.Strategy {
	case Binpack:
		return x.pack(among, ids)
	case Random:
		return x.scatter(among, ids)
	}
	done := x.spread(among, ids)
	if done < len(ids) {
		done += x.stack(among, ids[done:])
	}
	return done
}

// spread gives one task each to nodes that have none of the service: those with fewest tasks first, then by ID. It returns how many
// it placed.
func (x *round) spread(among set, ids []string) int {
	for x.lowest < len(x.levels) && x.levels[x.lowest].size == 0 {
		x.lowest++
	}
	done := 0
	for level := x.lowest; level < len(x.levels); level++ {
		if x.levels[level].size == 0 {
			continue
		}
		for w, word := range x.levels[level].nodes { // what is placed moves to the next level, and is known from here on
			for word &= x.fit[w] & among[w] &^ x.known[w]; word != 0; word &= word - 1 {
				i := w<<6 | bits.TrailingZeros64(word)
				if x.nodes[i].room(x.g) != fits {
					continue
				}
				x.give(i, ids[done])
				if done++; done == len(ids) {
					return done
				}
			}
		}
	}
	return done
}

// stack gives the tasks to nodes that have some of the service already, or failed it. It returns how many it placed.
func (x *round) stack(among set, ids []string) int {
	r := x.rank(among, func(w int) uint64 { return x.known[w] })
	for i := len(r)/2 - 1; i >= 0; i-- {
		sink(r, i)
	}
	for at, id := range ids {
		if len(r) == 0 {
			return at
		}
		best := &r[0]
		best.service++
		best.tasks++
		if !x.give(best.index, id) {
			r[0] = r[len(r)-1]
			r = r[:len(r)-1]
		}
		sink(r, 0)
	}
	return len(ids)
}

// rank returns where those nodes in among stand that have room and are in the words that only gives, in the order of their IDs.
func (x *round) rank(among set, only func(w int) uint64) []rank {
	x.ranked = x.ranked[:0]
	for w, word := range x.fit {
		for word &= among[w] & only(w); word != 0; word &= word - 1 {
			i := w<<6 | bits.TrailingZeros64(word)
			if n := &x.nodes[i]; n.room(x.g) == fits {
				x.ranked = append(x.ranked, rank{unfit: x.s.unfit[int32(i)], failures: x.s.failures[int32(i)], service: x.copies[i], tasks: n.tasks, index: i})
			}
		}
	}
	return x.ranked
}

// pack fills one node after the other: those with the most tasks first, then by ID. It returns how many tasks it placed.
func (x *round) pack(among set, ids []string) int {
	done := 0
	for level := len(x.levels) - 1; level >= 0 && done < len(ids); level-- {
		if x.levels[level].size == 0 {
			continue
		}
		for w, word := range x.levels[level].nodes {
			for word &= x.fit[w] & among[w]; word != 0 && done < len(ids); word &= word - 1 {
				if i := w<<6 | bits.TrailingZeros64(word); x.s.failures[int32(i)] == 0 {
					done += x.fill(i, ids[done:])
				}
			}
		}
	}
	return done + x.failed(among, ids[done:])
}

// fill gives the node as many of the tasks as it takes.
func (x *round) fill(i int, ids []string) int {
	if x.nodes[i].room(x.g) != fits {
		return 0
	}
	for at, id := range ids {
		if !x.give(i, id) {
			return at + 1
		}
	}
	return len(ids)
}

// scatter gives each task a node that its ID chooses, and returns how many it placed.
func (x *round) scatter(among set, ids []string) int {
	left := slices.Clone(among)
	left.keep(x.fit)
	for i := range x.s.failures {
		left.drop(int(i))
	}
	size := left.size()
	for at, id := range ids {
		for chance := number(id); ; chance = chance*6364136223846793005 + 1442695040888963407 {
			if size == 0 {
				return at + x.failed(among, ids[at:])
			}
			i := left.nth(int((chance >> 32) % uint64(size)))
			took := x.nodes[i].room(x.g) == fits
			if !took || !x.give(i, id) {
				left.drop(i)
				size--
			}
			if took {
				break
			}
		}
	}
	return len(ids)
}

// number returns a number that the ID decides alone.
func number(id string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(id))
	return h.Sum64()
}

// failed fills the nodes where the service failed lately: the least bad first.
func (x *round) failed(among set, ids []string) int {
	if len(ids) == 0 || len(x.s.failures) == 0 {
		return 0
	}
	bad := newSet(len(x.nodes))
	for i := range x.s.failures {
		bad.add(int(i))
	}
	done := 0
	r := x.rank(among, func(w int) uint64 { return bad[w] })
	slices.SortFunc(r, func(a, b rank) int { return x.g.Strategy.compare(&a, &b) })
	for _, n := range r {
		if done < len(ids) {
			done += x.fill(n.index, ids[done:])
		}
	}
	return done
}

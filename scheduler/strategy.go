package scheduler

import (
	"hash/fnv"
	"math/bits"
	"slices"
)

// batch holds the state for placing the tasks of one group.
type batch struct {
	*placer
	g      *Group
	s      *service
	placed *[]Placement
	parts  []*partition // one for each entry of g.Spreads
	is     []*company   // one for each entry of g.Is
	barred []set        // one for each entry of g.Without
	most   int          // the limit of the service's tasks per node, or 0 for no limit
}

// begin starts a batch for the group. It fills known and copies with the service's existing tasks
// and failures, and looks up the sets that all tasks of the group need. Only one batch can be
// active at a time.
func (p *placer) begin(g *Group, placed *[]Placement) *batch {
	x := &p.batch
	*x = batch{placer: p, g: g, s: p.service(g.ServiceID), placed: placed, parts: x.parts[:0], is: x.is[:0], barred: x.barred[:0], most: g.MaxPerNode}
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

// end finishes the batch. It saves the service's new task counts, and clears known, copies and the
// counts in the partitions.
func (x *batch) end() {
	for i, on := range x.s.tasks {
		x.s.tasks[i].tasks, x.copies[on.node] = int32(x.copies[on.node]), 0
	}
	clear(x.known)
	for _, p := range x.parts {
		p.reset()
	}
}

// dropFull removes each node that already has g.MaxPerNode tasks of the service from the set among.
func (s *service) dropFull(among set, g *Group) {
	if g.MaxPerNode > 0 {
		for _, on := range s.tasks {
			if int(on.tasks) >= g.MaxPerNode {
				among.drop(int(on.node))
			}
		}
	}
}

// give assigns a task to node i, and reports whether the node can take another task of the group.
func (x *batch) give(i int, id string) bool {
	x.take(i, x.g, id, x.placed)
	for _, c := range x.is {
		c.add(i, true)
	}
	for _, s := range x.barred {
		s.add(i)
	}
	if x.copies[i]++; x.copies[i] == 1 {
		x.s.tasks = append(x.s.tasks, taskCount{node: int32(i)})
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

// choose places tasks on the nodes in the set among according to the group's strategy. It returns
// the number of tasks placed.
func (x *batch) choose(among set, ids []string) int {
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

// spread places one task on each node that has neither tasks nor repeated failures of the service.
// It starts with the nodes that have the fewest tasks, and breaks ties by ID. It returns the number
// of tasks placed.
func (x *batch) spread(among set, ids []string) int {
	for x.lowest < len(x.levels) && x.levels[x.lowest].size == 0 {
		x.lowest++
	}
	done := 0
	for level := x.lowest; level < len(x.levels); level++ {
		if x.levels[level].size == 0 {
			continue
		}
		// A node that gets a task moves up to the next level. The node is not picked again there,
		// because give adds it to known.
		for w, word := range x.levels[level].nodes {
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

// stack places tasks on the nodes that spread skips, which already have tasks or repeated failures
// of the service. It returns the number of tasks placed.
func (x *batch) stack(among set, ids []string) int {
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

// rank returns the rank of each node that fits, has room, is in the set among, and is selected by a
// mask. The call only(w) returns word w of the mask. The result is in the order of placer.nodes.
func (x *batch) rank(among set, only func(w int) uint64) []rank {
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

// pack fills one node after another. It starts with the nodes that have the most tasks, and breaks
// ties by ID. It returns the number of tasks placed.
func (x *batch) pack(among set, ids []string) int {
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

// fill places as many of the tasks on node i as fit, and returns their number.
func (x *batch) fill(i int, ids []string) int {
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

// scatter places each task on a node that is chosen by a hash of the task's ID. It returns the
// number of tasks placed.
func (x *batch) scatter(among set, ids []string) int {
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

// number returns a deterministic hash of the ID.
func number(id string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(id))
	return h.Sum64()
}

// failed places tasks on the nodes where the service recently failed, starting with the best-ranked
// node. It returns the number of tasks placed.
func (x *batch) failed(among set, ids []string) int {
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

package feed

import (
	"crypto/subtle"
	"slices"

	"warden/api"
)

// A node's copy of the scope of ports has the entries that all nodes of the zone share, and the
// node's portion of each service that is split into subsets.

// portion holds the tasks of one split service that a node hears of.
type portion struct{ group, own *list }

func (p portion) tasks() []*backend { return union(p.own.get(), p.group.get()) }

// portionOf returns the node's present portion. The caller holds Feed.mu, as for all of this file.
func (fo *Follower) portionOf(s *split) portion {
	if n := fo.f.world.nodes[fo.nodeID]; n.takesSubsets {
		return portion{s.groups[n.group(len(s.groups))], s.own[fo.nodeID]}
	}
	return portion{group: s.all}
}

// assumePortions assumes that the node has its present portions, and takes them out of the
// checksum of its claim. If the assumption is wrong, the rest matches no version of the scope.
func (fo *Follower) assumePortions(s *scope, c claim) claim {
	if c.index <= s.splitAfter || len(c.sum) != len(s.sum) {
		return claim{} // See scope.placeOf for why newer versions do not count.
	}
	rest := claim{index: c.index, sum: slices.Clone(c.sum)}
	for split := range s.splits {
		fo.portions[split] = fo.portionOf(split)
		for _, b := range fo.portions[split].tasks() {
			subtle.XORBytes(rest.sum, rest.sum, b.sum[:])
		}
	}
	return rest
}

// countPortions estimates how many entries of its portions the node lacks. The result is 0 only if
// the node lacks none.
func (fo *Follower) countPortions(s *scope) (lacks int) {
	for split := range s.splits {
		if has, next := fo.portions[split], fo.portionOf(split); has != next {
			changes := len(next.group.tasks)
			if has.group != nil && has.group.changes <= next.group.changes {
				changes = min(changes, next.group.changes-has.group.changes)
			}
			lacks += 1 + changes
		}
	}
	return lacks
}

// withPortions returns the update of the scope of ports for a node at place p. The removals come
// before the shared changes, and the additions after them. A task therefore stays if it moves
// between the shared entries and a portion.
func (fo *Follower) withPortions(s *scope, p place, complete uint64) pieces {
	if p < s.first {
		clear(fo.portions)
	}
	var removed, added [][]byte
	compare := func(old, next *backend) {
		if next == nil {
			removed = append(removed, entryField(name{aTask, old.entry.TaskId}, nil))
		} else if old == nil || !old.same(next) {
			added = append(added, next.field)
		}
	}
	for split, has := range fo.portions {
		if !s.splits[split] {
			zip(has.tasks(), nil, compare)
			delete(fo.portions, split)
		}
	}
	for split := range s.splits {
		if has, next := fo.portions[split], fo.portionOf(split); has != next {
			zip(has.tasks(), next.tasks(), compare)
			fo.portions[split] = next
		}
	}
	encode := func(fields [][]byte) pieces {
		if len(fields) == 0 {
			return nil
		}
		return piecesOf(&api.NetworkScope{Id: s.id}, fields, complete)
	}
	return slices.Concat(encode(removed), s.since(p, complete), encode(added))
}

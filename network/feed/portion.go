package feed

import (
	"cmp"
	"crypto/subtle"
	"iter"
	"slices"

	"warden/api"
)

// A node's copy of the scope of ports has the entries that all nodes of the zone share, and the
// node's portion of each service that is split into subsets.

// portion holds the tasks of one split service that a node hears of.
type portion struct{ group, own *list }

// compare calls f for each task that differs between two portions of the node. An argument of f is
// nil if that portion lacks the task.
func (fo *Follower) compare(old, next portion, f func(old, next *backend)) {
	old.own.compare(next.own, f)
	old.group.compare(next.group, func(a, b *backend) {
		// The node's own list has its tasks, and is never older.
		if cmp.Or(a, b).node != fo.nodeID {
			f(a, b)
		}
	})
}

// portionsIn yields the node's present portion of each split service in s. The caller holds
// Feed.mu, as for all of this file.
func (fo *Follower) portionsIn(s *scope) iter.Seq2[*split, portion] {
	return func(yield func(*split, portion) bool) {
		if len(s.splits) == 0 {
			return
		}
		n := fo.f.world.nodes[fo.nodeID]
		for split := range s.splits {
			p := portion{split.all, split.own[fo.nodeID]}
			if n.takesSubsets {
				p.group = split.groups[n.group(len(split.groups))]
			}
			if !yield(split, p) {
				return
			}
		}
	}
}

// assumePortions assumes that the node has its present portions, and takes them out of the
// checksum of its claim. If the assumption is wrong, the rest matches no version of the scope.
func (fo *Follower) assumePortions(s *scope, c claim) claim {
	if c.index <= s.splitAfter || len(c.sum) != len(s.sum) {
		return claim{} // See scope.placeOf for why newer versions do not count.
	}
	rest := claim{index: c.index, sum: slices.Clone(c.sum)}
	for split, p := range fo.portionsIn(s) {
		fo.portions[split] = p
		fo.compare(portion{}, p, func(_, b *backend) { subtle.XORBytes(rest.sum, rest.sum, b.sum[:]) })
	}
	return rest
}

// countPortions estimates how many entries of its portions the node lacks. The result is 0 only if
// the node lacks none.
func (fo *Follower) countPortions(s *scope) (lacks int) {
	for split, next := range fo.portionsIn(s) {
		if has := fo.portions[split]; has != next {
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
	note := func(old, next *backend) {
		if next == nil {
			removed = append(removed, old.removal)
		} else {
			added = append(added, next.field)
		}
	}
	for split, has := range fo.portions {
		if !s.splits[split] {
			fo.compare(has, portion{}, note)
			delete(fo.portions, split)
		}
	}
	for split, next := range fo.portionsIn(s) {
		if has := fo.portions[split]; has != next {
			fo.compare(has, next, note)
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

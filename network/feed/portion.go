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
func (sub *Subscriber) compare(old, next portion, f func(old, next *backend)) {
	old.own.compare(next.own, f)
	old.group.compare(next.group, func(a, b *backend) {
		// The node's own list has its tasks, and is never older.
		if cmp.Or(a, b).node != sub.nodeID {
			f(a, b)
		}
	})
}

// portionsIn yields the node's present portion of each split service in s. The caller holds
// Feed.mu, as for all of this file.
func (sub *Subscriber) portionsIn(s *scope) iter.Seq2[*split, portion] {
	return func(yield func(*split, portion) bool) {
		if len(s.splits) == 0 {
			return
		}
		n := sub.f.world.nodes[sub.nodeID]
		for split := range s.splits {
			p := portion{split.all, split.own[sub.nodeID]}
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
func (sub *Subscriber) assumePortions(s *scope, c claim) claim {
	if c.index <= s.splitAfter || len(c.sum) != len(s.sum) {
		return claim{} // See scope.placeOf for why newer versions do not count.
	}
	rest := claim{index: c.index, sum: slices.Clone(c.sum)}
	for split, p := range sub.portionsIn(s) {
		sub.portions[split] = p
		sub.compare(portion{}, p, func(_, b *backend) { subtle.XORBytes(rest.sum, rest.sum, b.sum[:]) })
	}
	return rest
}

// countPortions estimates how many entries of its portions the node lacks. The result is 0 only if
// the node lacks none.
func (sub *Subscriber) countPortions(s *scope) (lacks int) {
	for split, next := range sub.portionsIn(s) {
		if has := sub.portions[split]; has != next {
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
func (sub *Subscriber) withPortions(s *scope, p place, complete uint64) pieces {
	if p < s.first {
		clear(sub.portions)
	}
	var removed, added [][]byte
	note := func(old, next *backend) {
		if next == nil {
			removed = append(removed, old.removal)
		} else {
			added = append(added, next.field)
		}
	}
	for split, has := range sub.portions {
		if !s.splits[split] {
			sub.compare(has, portion{}, note)
			delete(sub.portions, split)
		}
	}
	for split, next := range sub.portionsIn(s) {
		if has := sub.portions[split]; has != next {
			sub.compare(has, next, note)
			sub.portions[split] = next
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

package feed

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
	"warden/network"
)

// Removals returns a small set that only removes peers, or nil if the node has heard of all
// removals. The caller sends this set ahead of a large update, or between the sets of one, so that
// a removed node loses its tunnels at once. The node must have acknowledged all earlier sets.
//
// Next repeats the removals, so a caller need not use Removals.
func (sub *Subscriber) Removals() *Set {
	sub.f.mu.Lock()
	defer sub.f.mu.Unlock()
	w := sub.f.world
	s := w.scopes[network.PeersScope(sub.zone)]
	if s == nil || sub.ahead > w.index || w.nodes[sub.nodeID].zone != sub.zone || !sub.hasCopy(s) {
		return nil
	}
	var gone []string
	if sub.placeIn(s) == nowhere && sub.removalsSent == nowhere {
		gone = w.evictedSince(sub.f.view(), sub.zone, sub.had[s.id].index)
	}
	from, _ := slices.BinarySearch(s.removals, sub.removalsSent)
	for _, p := range s.removals[from:] {
		if c := s.log[p-s.first]; !c.superseded {
			gone = append(gone, c.name.id)
		}
	}
	if sub.removalsSent = s.end(); len(gone) == 0 {
		return nil
	}
	set := &Set{Parts: [][]byte{field(setScopes, &api.NetworkScope{Id: s.id, RemovePeers: gone})}}
	if len(sub.queue) > 0 {
		// The rest of the update is older than the removal, and could bring the peers back.
		sub.queue = append(sub.queue, set.Parts...)
	} else {
		// The node's index stays the same, because the node still lacks other changes.
		set.finish(cmp.Or(sub.index, sub.had[s.id].index))
	}
	return set
}

// evictedSince returns the nodes that were removed after a raft index, in the zones that the given
// zone reaches. It serves a node whose copy is older than the log of this manager.
func (w *world) evictedSince(v view, zone string, index uint64) (ids []string) {
	if w.evicted == nil {
		w.evicted = slices.SortedFunc(slices.Values(v.Tombstones()), func(a, b *api.Tombstone) int {
			return cmp.Compare(b.GetMeta().GetIndex(), a.GetMeta().GetIndex())
		})
	}
	zones := w.reaches(zone)
	for _, t := range w.evicted {
		if t.GetMeta().GetIndex() <= index || len(ids) == warden.NodesMax {
			break
		}
		if slices.Contains(zones, t.GetZone()) {
			ids = append(ids, t.GetId())
		}
	}
	return ids
}

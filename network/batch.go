package network

import (
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Batch collects the sets of one stream until the final set of an update arrives, so that the
// receiver never acts on half of a scope. The zero value is empty.
type Batch struct {
	sets []*api.NetworkSet
	size int
}

// These are the upper bounds of a batch. The largest valid batch removes all entries and adds as
// many new ones. It needs four sets for each MiB, plus one set for each scope.
const (
	batchBytesMax = 2 * sizeMax
	batchSetsMax  = scopesMax + 1<<10
)

// Add adds a set to the batch. For the final set, which has an index, Add returns all collected
// sets and empties the batch. For any other set it returns nil. Errors: CodeTooLarge.
func (b *Batch) Add(set *api.NetworkSet) ([]*api.NetworkSet, error) {
	sets := append(b.sets, set)
	if set.GetIndex() != 0 {
		*b = Batch{}
		return sets, nil
	}
	size := b.size + proto.Size(set)
	if size > batchBytesMax || len(sets) > batchSetsMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "applying a network update", "the update has %d sets with %d bytes; the limit is %d sets with %d bytes", len(sets), size, batchSetsMax, batchBytesMax)
	}
	b.sets, b.size = sets, size
	return nil, nil
}

// Ahead returns a complete update for a set that must not wait for the rest of its batch, and nil
// for any other set. Such a set only removes peers. The caller still adds the set to the batch.
func (s *State) Ahead(set *api.NetworkSet) *api.NetworkSet {
	if set.GetIndex() != 0 || len(set.GetScopes()) != 1 || s.Peers().Index == 0 {
		return nil
	}
	removal := &api.NetworkScope{Id: PeersScope(s.Settings.GetZone()), RemovePeers: set.Scopes[0].GetRemovePeers()}
	if len(removal.RemovePeers) == 0 || !proto.Equal(removal, set.Scopes[0]) {
		return nil
	}
	return &api.NetworkSet{Index: s.Index, Scopes: set.Scopes}
}

package network

import (
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Batch gathers the sets of one stream until they are complete, so that nobody acts on half of a scope. The zero value is empty.
type Batch struct {
	sets []*api.NetworkSet
	size int
}

// Bounds of a batch: it may remove all entries and put as many, in sets of about 1 MiB and one more for each scope.
const (
	batchBytesMax = 2 * sizeMax
	batchSetsMax  = scopesMax + 1<<10
)

// Add returns nothing while more sets follow, and then all of them. Errors: CodeTooLarge.
func (b *Batch) Add(set *api.NetworkSet) ([]*api.NetworkSet, error) {
	sets := append(b.sets, set)
	if set.GetIndex() != 0 {
		*b = Batch{}
		return sets, nil
	}
	size := b.size + proto.Size(set)
	if size > batchBytesMax || len(sets) > batchSetsMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "taking a network set", "%d sets with %d bytes belong together; the limit is %d with %d", len(sets), size, batchSetsMax, batchBytesMax)
	}
	b.sets, b.size = sets, size
	return nil, nil
}

package feed

import (
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

const (
	// pieceBytes is the target size of a piece. The last entry of a piece may exceed it. Pieces are
	// small because a removal cannot overtake the set that is on its way.
	pieceBytes = 256 << 10
	// A scope's log is encoded in chunks of chunkChanges changes. Nodes at different places share
	// all chunks but their first, and a change outdates at most two chunks.
	chunkChanges = 256
	// madeMax is the maximum number of cached encodings per chunk.
	madeMax = 16
)

// pieces are consecutive parts of an encoded NetworkSet. Each piece is one NetworkScope. The last
// piece carries the raft index up to which the node's copy is then complete.
type pieces [][]byte

// since returns the encoded changes from place p on, or nil if there are none. complete is the raft
// index up to which the scope has all changes.
func (s *scope) since(p place, complete uint64) (out pieces) {
	if p < s.first {
		// A recent copy with the changes since then is cheaper than a new copy.
		if s.whole == nil || s.wholeAt < s.first || int(s.end()-s.wholeAt) > len(s.entries)/8 {
			s.whole, s.wholeAt = piecesOf(&api.NetworkScope{Id: s.id, Whole: true}, s.allFields(), complete), s.end()
		}
		out, p = slices.Clip(s.whole), s.wholeAt
	}
	for ; p < s.end(); p = p.chunk() + chunkChanges {
		out = append(out, s.restOfChunk(p, complete)...)
	}
	return out
}

// chunk returns the first place of the chunk that has p.
func (p place) chunk() place { return p - p%chunkChanges }

// restOfChunk returns the encoded changes from p to the end of its chunk.
func (s *scope) restOfChunk(p place, complete uint64) pieces {
	made, ok := s.made[p.chunk()][p]
	if ok {
		return made
	}
	end := min(p.chunk()+chunkChanges, s.end())
	if end < s.end() {
		complete = 0
	}
	if fields := s.changedFields(p, end); len(fields) > 0 {
		made = piecesOf(&api.NetworkScope{Id: s.id}, fields, complete)
	}
	if cached := s.made[p.chunk()]; cached == nil || len(cached) >= madeMax {
		s.made[p.chunk()] = map[place]pieces{}
	}
	s.made[p.chunk()][p] = made
	return made
}

// piecesOf spreads encoded fields of a scope over pieces. The first piece begins with head.
func piecesOf(head *api.NetworkScope, fields [][]byte, complete uint64) (out pieces) {
	from, size := 0, 0
	for i, f := range fields {
		if size > pieceBytes {
			out = append(out, field(setScopes, head, fields[from:i]...))
			head, from, size = &api.NetworkScope{Id: head.Id}, i, 0
		}
		size += len(f)
	}
	head.Index = complete
	return append(out, field(setScopes, head, fields[from:]...))
}

// allFields returns each entry as a field of api.NetworkScope.
func (s *scope) allFields() [][]byte {
	fields := make([][]byte, 0, len(s.entries))
	for n, m := range s.entries {
		fields = append(fields, entryField(n, m))
	}
	return fields
}

// changedFields is like allFields for the entries whose newest change lies between two places.
func (s *scope) changedFields(from, to place) [][]byte {
	changes := s.log[from-s.first : to-s.first]
	fields := make([][]byte, 0, len(changes))
	for i := range changes {
		if c := &changes[i]; !c.superseded {
			if c.field == nil {
				c.field = entryField(c.name, s.entries[c.name])
			}
			fields = append(fields, c.field)
		}
	}
	return fields
}

// entryField encodes an entry. A nil m means that the entry was removed. The removal of the
// network's own record has no field, so the result is nil.
func entryField(n name, m proto.Message) []byte {
	switch numbers := fieldNumbers()[n.kind]; {
	case m != nil:
		return field(numbers.put, m)
	case numbers.remove != 0:
		return protowire.AppendString(protowire.AppendTag(nil, numbers.remove, protowire.BytesType), n.id)
	}
	return nil
}

// fieldNumbers has the fields of api.NetworkScope that put and remove an entry of each kind.
var fieldNumbers = sync.OnceValue(func() []entryFields {
	return []entryFields{
		aNetwork: {put: scopeField("network")},
		aPeer:    {scopeField("put_peers"), scopeField("remove_peers")},
		aService: {scopeField("put_services"), scopeField("remove_services")},
		aTask:    {scopeField("put_tasks"), scopeField("remove_tasks")},
	}
})

type entryFields struct{ put, remove protowire.Number }

func scopeField(name string) protowire.Number {
	return new(api.NetworkScope).ProtoReflect().Descriptor().Fields().ByTextName(name).Number()
}

// These are the field numbers of api.NetworkSet. Protobuf allows fields in any order, so a set can
// be assembled from separately encoded fields.
const (
	setIndex    = 1
	setSettings = 2
	setScopes   = 3
)

// field encodes m as the field with the given number. more holds further fields of m, which are
// encoded already.
func field(number protowire.Number, m proto.Message, more ...[]byte) []byte {
	size := proto.Size(m)
	for _, f := range more {
		size += len(f)
	}
	b := make([]byte, 0, protowire.SizeTag(number)+protowire.SizeBytes(size))
	b = protowire.AppendVarint(protowire.AppendTag(b, number, protowire.BytesType), uint64(size))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
	if err != nil {
		// Encoding fails only for invalid UTF-8, which the store rejects.
		panic("encoding a part of a network set: " + err.Error())
	}
	for _, f := range more {
		b = append(b, f...)
	}
	return b
}

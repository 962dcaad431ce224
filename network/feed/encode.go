package feed

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

const (
	// pieceBytes is the target size of a piece, far below warden.MessageMax. The last entry of a
	// piece may exceed it.
	pieceBytes = 1 << 20
	// madeMax is the maximum number of cached encodings per scope.
	madeMax = 64
)

// pieces are consecutive parts of an encoded NetworkSet. Each piece is one NetworkScope. The last
// piece carries the raft index up to which the node's copy is then complete.
type pieces [][]byte

// since returns the encoded changes from place p on, or nil if there are none. complete is the raft
// index up to which the scope has all changes.
func (s *scope) since(p place, complete uint64) pieces {
	if p < s.first {
		p = nowhere
	}
	if made, ok := s.made[p]; ok {
		return made
	}
	made := s.make(p, complete)
	if s.made == nil || len(s.made) >= madeMax {
		s.made = map[place]pieces{}
	}
	s.made[p] = made
	return made
}

func (s *scope) make(p place, complete uint64) (out pieces) {
	if p == s.end() {
		return nil
	}
	head, fields := &api.NetworkScope{Id: s.id, Whole: p == nowhere}, s.fieldsSince(p)
	from, size := 0, 0
	for i, f := range fields {
		if size > pieceBytes {
			out = append(out, field(setScopes, head, fields[from:i]...))
			head, from, size = &api.NetworkScope{Id: s.id}, i, 0
		}
		size += len(f)
	}
	head.Index = complete
	return append(out, field(setScopes, head, fields[from:]...))
}

// fieldsSince returns each entry that a node at place p lacks, as a field of api.NetworkScope.
func (s *scope) fieldsSince(p place) [][]byte {
	if p == nowhere {
		fields := make([][]byte, 0, len(s.entries))
		for n, m := range s.entries {
			fields = append(fields, entryField(n, m))
		}
		return fields
	}
	changes := s.log[p-s.first:]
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
	switch numbers := fieldNumbers[n.kind]; {
	case m != nil:
		return field(numbers.put, m)
	case numbers.remove != 0:
		return protowire.AppendString(protowire.AppendTag(nil, numbers.remove, protowire.BytesType), n.id)
	}
	return nil
}

// fieldNumbers has the fields of api.NetworkScope that put and remove an entry of each kind.
var fieldNumbers = [...]struct{ put, remove protowire.Number }{
	aNetwork: {put: scopeField("network")},
	aPeer:    {scopeField("put_peers"), scopeField("remove_peers")},
	aService: {scopeField("put_services"), scopeField("remove_services")},
	aTask:    {scopeField("put_tasks"), scopeField("remove_tasks")},
}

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

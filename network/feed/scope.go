package feed

import (
	"bytes"
	"maps"
	"slices"
	"sort"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
)

// kind is the type of an entry in a scope.
type kind uint8

const (
	aNetwork kind = iota // the network's own record, a single entry without an ID
	aPeer
	aService
	aTask
)

// name identifies an entry of a scope.
type name struct {
	kind kind
	id   string
}

// scope is a table of which many nodes have a copy. It keeps a log of its recent changes. A node
// whose copy matches a version in the log receives only the later changes, even if another manager
// sent that copy. Any other node receives the whole table.
type scope struct {
	id      string
	entries map[name]proto.Message // the messages are immutable
	log     []change               // oldest first
	first   place                  // the place of log[0]
	floor   uint64                 // change.after of the last change dropped from log
	sum     network.Sum            // checksum of entries

	followers map[*Follower]struct{}
	made      map[place]pieces // caches the results of since until the next change
}

// place is a position in the history of a scope: the number of changes before it.
type place int

// nowhere is the place of a node that has no usable copy and needs the whole scope.
const nowhere place = -1

// change records that an entry was added, replaced or removed.
type change struct {
	name   name
	before network.Sum // the scope's checksum before the change
	// A node lacks this change if its copy of the scope has a raft index of at most after.
	after uint64
}

const (
	// logMin is the length up to which the log may grow even in a small scope.
	logMin = 1 << 10
	// pieceBytes is the target size of a piece, far below warden.MessageMax. The last entry of a
	// piece may exceed it.
	pieceBytes = 1 << 20
	// madeMax is the maximum number of cached encodings per scope.
	madeMax = 64
)

// pieces are consecutive parts of an encoded NetworkSet. Each piece is one NetworkScope. The last
// piece carries the raft index up to which the node's copy is then complete.
type pieces [][]byte

func newScope(id string) *scope {
	return &scope{id: id, entries: map[name]proto.Message{}, followers: map[*Follower]struct{}{}}
}

// put sets entry n to m, or removes the entry if m is nil. It reports whether the scope changed.
func (s *scope) put(after uint64, n name, m proto.Message) bool {
	before := s.sum
	old, had := s.entries[n]
	switch {
	case m == nil && !had, m != nil && had && (old == m || proto.Equal(old, m)):
		return false
	case m == nil:
		delete(s.entries, n)
	default:
		s.entries[n] = m
		s.sum.Toggle(m)
	}
	if had {
		s.sum.Toggle(old)
	}
	s.made = nil
	if s.log = append(s.log, change{n, before, after}); len(s.log) > max(logMin, 2*len(s.entries)) {
		s.forget(len(s.log) / 2)
	}
	return true
}

// forget drops the n oldest changes from the log.
func (s *scope) forget(n int) {
	if n > 0 {
		s.floor = s.log[n-1].after
	}
	s.first += place(n)
	s.log = append([]change(nil), s.log[n:]...)
}

// end returns the place after the newest change.
func (s *scope) end() place { return s.first + place(len(s.log)) }

// claim is the index and checksum that a node reports for its copy of a scope.
type claim struct {
	index uint64
	sum   []byte
}

// placeOf returns the place in the log that matches a node's copy, or nowhere. It ignores versions
// that are newer than the copy's index. Otherwise a hostile worker with many tasks could steer the
// scope's checksum back to the checksum of a disconnected node's copy.
func (s *scope) placeOf(c claim) place {
	if c.sum == nil || c.index <= s.floor {
		return nowhere
	}
	known := sort.Search(len(s.log), func(i int) bool { return s.log[i].after >= c.index })
	if known == len(s.log) && bytes.Equal(c.sum, s.sum[:]) {
		return s.end()
	}
	for i := min(known, len(s.log)-1); i >= 0; i-- {
		if bytes.Equal(c.sum, s.log[i].before[:]) {
			return s.first + place(i)
		}
	}
	return nowhere
}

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
	var names []name
	if p == nowhere {
		names = slices.Collect(maps.Keys(s.entries))
	} else {
		seen := map[name]bool{}
		for _, c := range s.log[p-s.first:] {
			if !seen[c.name] {
				seen[c.name] = true
				names = append(names, c.name)
			}
		}
		if len(names) == 0 {
			return nil
		}
	}
	piece, size := &api.NetworkScope{Id: s.id, Whole: p == nowhere}, 0
	for _, n := range names {
		if size > pieceBytes {
			out = append(out, encode(piece))
			piece, size = &api.NetworkScope{Id: s.id}, 0
		}
		m := s.entries[n]
		if size += len(n.id) + 4; m != nil {
			size += proto.Size(m)
		}
		add(piece, n, m)
	}
	piece.Index = complete
	return append(out, encode(piece))
}

// add appends a changed entry to out. A nil m means that the entry was removed.
func add(out *api.NetworkScope, n name, m proto.Message) {
	switch m := m.(type) {
	case *api.Network:
		out.Network = m
	case *api.NetworkPeer:
		out.PutPeers = append(out.PutPeers, m)
	case *api.ServiceEndpoint:
		out.PutServices = append(out.PutServices, m)
	case *api.TaskEndpoint:
		out.PutTasks = append(out.PutTasks, m)
	case nil:
		switch n.kind {
		case aPeer:
			out.RemovePeers = append(out.RemovePeers, n.id)
		case aService:
			out.RemoveServices = append(out.RemoveServices, n.id)
		case aTask:
			out.RemoveTasks = append(out.RemoveTasks, n.id)
		}
	}
}

// These are the field numbers of api.NetworkSet. Protobuf allows fields in any order, so a set can
// be assembled from separately encoded fields.
const (
	setIndex    = 1
	setSettings = 2
	setScopes   = 3
)

// encode returns the scope as a field of an encoded NetworkSet.
func encode(s *api.NetworkScope) []byte { return field(setScopes, s) }

func field(number protowire.Number, m proto.Message) []byte {
	size := proto.Size(m)
	b := make([]byte, 0, size+2+protowire.SizeVarint(uint64(size)))
	b = protowire.AppendTag(b, number, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(size))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
	if err != nil {
		// Encoding fails only for invalid UTF-8, which the store rejects.
		panic("encoding a part of a network set: " + err.Error())
	}
	return b
}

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

// Kinds of entries of a scope.
type kind uint8

const (
	aNetwork kind = iota // the record of the network itself: one entry without an ID
	aPeer
	aService
	aTask
)

// name names an entry of a scope.
type name struct {
	kind kind
	id   string
}

// scope is one table that many nodes have a copy of. It knows what changed since each of its recent contents. A node that comes with one of them, from
// whichever manager, gets the changes. Any other gets the whole table.
type scope struct {
	id      string
	entries map[name]proto.Message // their messages are never changed
	log     []change               // the oldest first
	first   place                  // of log
	floor   uint64                 // change.after of the last change that log has forgotten
	sum     network.Sum            // of entries

	followers map[*Follower]struct{}
	made      map[place]pieces // encoded changes from a place on, until the next change
}

// place counts the changes of a scope that came before.
type place int

// nowhere is the place of a node whose copy is of no use: it gets all.
const nowhere place = -1

// change says that an entry was put or removed.
type change struct {
	name   name
	before network.Sum // of the scope
	after  uint64      // no copy up to this index has the change
}

const (
	logMin     = 1 << 10 // changes that a scope remembers at least
	pieceBytes = 1 << 20 // of entries in one piece, but for the last, which may go over. Far below warden.MessageMax
	madeMax    = 64      // encoded changes that are kept of one scope
)

// pieces are parts of an encoded NetworkSet that follow each other: each is one NetworkScope. The last one says up to where the node's copy is
// complete then.
type pieces [][]byte

func newScope(id string) *scope {
	return &scope{id: id, entries: map[name]proto.Message{}, followers: map[*Follower]struct{}{}}
}

// put makes the entry m, or removes it where m is nil, and reports whether that changed something.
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

// forget drops the oldest changes.
func (s *scope) forget(n int) {
	if n > 0 {
		s.floor = s.log[n-1].after
	}
	s.first += place(n)
	s.log = append([]change(nil), s.log[n:]...)
}

// end returns the place behind all changes.
func (s *scope) end() place { return s.first + place(len(s.log)) }

// claim is what a node says about its copy of a scope.
type claim struct {
	index uint64
	sum   []byte
}

// placeOf returns from where on a node lacks changes. Contents that are newer than its index do not count: a hostile worker with many tasks could
// steer the checksum back to that of a node which is away.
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

// since returns the changes from the place on; nil: none. complete is the index up to which the scope has all changes.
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

// add adds a changed entry to the message; nil: one that is gone.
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

// Field numbers of api.NetworkSet, whose encoded fields may stand in any order and come from several places.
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
		panic("encoding a part of a network set: " + err.Error()) // text that is not UTF-8, which the store does not take
	}
	return b
}

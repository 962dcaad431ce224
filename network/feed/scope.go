package feed

import (
	"bytes"
	"maps"
	"slices"
	"sort"

	"google.golang.org/protobuf/proto"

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
	id       string
	entries  map[name]proto.Message // the messages are immutable
	log      []change               // oldest first
	latest   map[name]place         // the place of each entry's newest change in log
	first    place                  // the place of log[0]
	floor    uint64                 // change.after of the last change dropped from log
	sum      network.Sum            // checksum of entries
	digest   []byte                 // caches the digest of entries until the next change
	removals []place                // the changes in log that remove a peer

	// A scope of ports also has the tasks in these subsets; see portion.go.
	splits     map[*split]bool
	ungrouped  map[*roster]bool // the rosters whose subsets lag behind
	splitAfter uint64           // change.after of the last change of a subset

	subscribers map[*Subscriber]struct{}

	// These fields cache encodings.
	made    map[place]map[place]pieces // the results of restOfChunk, by chunk and place
	whole   pieces                     // all entries, as they were at wholeAt
	wholeAt place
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
	after      uint64
	superseded bool   // the log has a later change of the same entry
	field      []byte // caches the encoded entry, because nodes at many places need it
}

// A scope's log is trimmed only when it has more than logMin changes.
const logMin = 1 << 10

func newScope(id string) *scope {
	return &scope{id: id, entries: map[name]proto.Message{}, latest: map[name]place{}, subscribers: map[*Subscriber]struct{}{},
		splits: map[*split]bool{}, ungrouped: map[*roster]bool{}, made: map[place]map[place]pieces{}}
}

// put sets entry n to m, or removes the entry if m is nil. It reports whether the scope changed.
func (s *scope) put(after uint64, n name, m proto.Message) bool {
	before := s.sum
	old, had := s.entries[n]
	switch {
	case m == nil && !had, m != nil && had && (old == m || proto.Equal(old, m)):
		return false
	case m == nil:
		s.whole = nil // A node that is new to the scope must not learn of removed entries.
		if delete(s.entries, n); n.kind == aPeer {
			s.removals = append(s.removals, s.end())
		}
	default:
		s.entries[n] = m
		s.sum.Toggle(m)
	}
	if had {
		s.sum.Toggle(old)
	}
	if p, logged := s.latest[n]; logged {
		c := &s.log[p-s.first]
		c.superseded, c.field = true, nil
		delete(s.made, p.chunk())
	}
	delete(s.made, (s.end() - 1).chunk())
	s.digest, s.latest[n] = nil, s.end()
	if s.log = append(s.log, change{name: n, before: before, after: after}); len(s.log) > max(logMin, 2*len(s.entries)) {
		s.forget(len(s.log) / 2)
	}
	return true
}

// dropCaches discards the encodings of the scope.
func (s *scope) dropCaches() {
	clear(s.made)
	s.whole = nil
	for i := range s.log {
		s.log[i].field = nil
	}
}

// forget drops the n oldest changes from the log.
func (s *scope) forget(n int) {
	if n > 0 {
		s.floor = s.log[n-1].after
	}
	for _, c := range s.log[:n] {
		if !c.superseded {
			delete(s.latest, c.name)
		}
	}
	s.first += place(n)
	s.removals = slices.DeleteFunc(s.removals, func(p place) bool { return p < s.first })
	s.log = append([]change(nil), s.log[n:]...)
}

// end returns the place after the newest change.
func (s *scope) end() place { return s.first + place(len(s.log)) }

// countSince returns how many entries a node at place p lacks at most.
func (s *scope) countSince(p place) int {
	if p < s.first {
		return max(1, len(s.entries)) // The node must also learn that a scope is empty.
	}
	return int(s.end() - p)
}

// claim is the index and checksum that a node reports for its copy of a scope.
type claim struct {
	index  uint64
	sum    []byte
	digest []byte // nil for a small scope, and from an older node
}

// placeOf returns the place in the log that matches a node's copy, or nowhere. A version that may
// be newer than the copy's index counts only if its digest matches. Otherwise a hostile worker with
// many tasks could steer the scope's checksum back to the checksum of a disconnected node's copy.
func (s *scope) placeOf(c claim) place {
	p := s.placeBySum(c)
	if p != nowhere || c.digest == nil || !bytes.Equal(c.sum, s.sum[:]) {
		return p
	}
	// This is the usual case after the manager's start, when the age of the entries is unknown.
	if s.digest == nil {
		_, s.digest = network.Fingerprints(slices.Collect(maps.Values(s.entries)))
	}
	if bytes.Equal(c.digest, s.digest) {
		return s.end()
	}
	return nowhere
}

func (s *scope) placeBySum(c claim) place {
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

package audit

import "golang.org/x/mod/sumdb/tlog"

// recentMax is the number of leaves that a SharedTree collects before it copies its Tree.
const recentMax = 64

// SharedTree is a Tree for a writer that hands out a copy after each record. A Tree has 2 KB, but a
// copy of a SharedTree takes four words. Only the original may Append. Other goroutines can read
// their copies meanwhile, and the copies never change. The zero value is the empty tree.
type SharedTree struct {
	base   *Tree       // never changes; nil stands for the empty tree
	recent []tlog.Hash // the leaves after base
}

// Share returns a SharedTree that starts as t.
func Share(t Tree) SharedTree { return SharedTree{base: &t} }

// Tree returns the tree. It computes up to about 64 hashes.
func (s SharedTree) Tree() (t Tree) {
	if s.base != nil {
		t = *s.base
	}
	for _, leaf := range s.recent {
		t.appendLeaf(leaf)
	}
	return t
}

// Size is like Tree.Size.
func (s SharedTree) Size() uint64 {
	if s.base == nil {
		return uint64(len(s.recent))
	}
	return s.base.size + uint64(len(s.recent))
}

// Last returns the leaf hash of the last record, or nil for the empty tree. The caller must not
// modify the result.
func (s SharedTree) Last() []byte {
	switch {
	case len(s.recent) > 0:
		return s.recent[len(s.recent)-1][:]
	case s.Size() > 0:
		return s.base.last[:]
	}
	return nil
}

// Append is like Tree.Append.
func (s *SharedTree) Append(line []byte) {
	if len(s.recent) == cap(s.recent) {
		*s = Share(s.Tree())
		s.recent = make([]tlog.Hash, 0, recentMax)
	}
	s.recent = append(s.recent, tlog.RecordHash(line))
}

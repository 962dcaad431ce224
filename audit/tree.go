package audit

import (
	"crypto/sha256"
	"math/bits"
	"slices"

	"golang.org/x/mod/sumdb/tlog"

	"warden"
	"warden/api"
)

// Tree is the Merkle tree of RFC 6962 over the first records of the log. It keeps only its right
// edge, so its size in memory does not depend on the number of records. The zero value is the empty
// tree. An assignment copies a Tree.
type Tree struct {
	size uint64
	edge [64]tlog.Hash // the largest complete subtrees from left to right, one for each bit of size
	last tlog.Hash
}

// Size returns the number of records, which is also the number of the last record.
func (t *Tree) Size() uint64 { return t.size }

// Last returns the leaf hash of the last record. It is zero for the empty tree.
func (t *Tree) Last() tlog.Hash { return t.last }

// Append adds a record. line is the record's JSON line without the line feed.
func (t *Tree) Append(line []byte) { t.appendLeaf(tlog.RecordHash(line)) }

func (t *Tree) appendLeaf(leaf tlog.Hash) {
	t.last = leaf
	h, n := t.last, bits.OnesCount64(t.size)
	for range bits.TrailingZeros64(^t.size) {
		n--
		h, t.edge[n] = tlog.NodeHash(t.edge[n], h), tlog.Hash{}
	}
	t.edge[n] = h
	t.size++
}

// set is like *t = *from, but copies only the part of the edge that either tree uses.
func (t *Tree) set(from *Tree) {
	copy(t.edge[:], from.edge[:max(bits.OnesCount64(t.size), bits.OnesCount64(from.size))])
	t.size, t.last = from.size, from.last
}

// Root returns the hash of the whole tree (RFC 6962, section 2.1).
func (t *Tree) Root() tlog.Hash {
	n := bits.OnesCount64(t.size)
	if n == 0 {
		return sha256.Sum256(nil)
	}
	h := t.edge[n-1]
	for _, left := range slices.Backward(t.edge[:n-1]) {
		h = tlog.NodeHash(left, h)
	}
	return h
}

// Message returns the tree in the form in which it is stored and sent, or nil for the empty tree.
func (t *Tree) Message() *api.AuditTree {
	if t.size == 0 {
		return nil
	}
	m := &api.AuditTree{Size: t.size, Last: slices.Clone(t.last[:])}
	for _, h := range t.edge[:bits.OnesCount64(t.size)] {
		m.Edge = append(m.Edge, h[:]...)
	}
	return m
}

// TreeOf is the inverse of Tree.Message. Errors: CodeCorrupt.
func TreeOf(m *api.AuditTree) (Tree, error) {
	t := Tree{size: m.GetSize()}
	n := bits.OnesCount64(t.size)
	if t.size >= 1<<62 || len(m.GetEdge()) != n*tlog.HashSize || len(m.GetLast()) != min(n, 1)*tlog.HashSize {
		return Tree{}, warden.Errorf(warden.CodeCorrupt, "reading the tree of the audit log", "its hashes do not fit its size of %d records", t.size)
	}
	for i := range n {
		copy(t.edge[i][:], m.GetEdge()[i*tlog.HashSize:])
	}
	copy(t.last[:], m.GetLast())
	return t, nil
}

package scheduler

import (
	"math/bits"
)

// set is a bitmap of nodes. Bit i stands for the node with index i.
type set []uint64

func newSet(nodes int) set { return make(set, (nodes+63)/64) }

func (s set) add(i int)  { s[i>>6] |= 1 << (i & 63) }
func (s set) drop(i int) { s[i>>6] &^= 1 << (i & 63) }

func (s set) has(i int) bool { return s[i>>6]&(1<<(i&63)) != 0 }

// without removes from s the nodes that are in other.
func (s set) without(other set) {
	for w := range s {
		s[w] &^= other[w]
	}
}

// meets reports whether the sets share a node.
func (s set) meets(other set) bool {
	for w := range s {
		if s[w]&other[w] != 0 {
			return true
		}
	}
	return false
}

// nth returns the n-th node of the set, counting from 0. The set must have more than n nodes.
func (s set) nth(n int) int {
	for w, word := range s {
		size := bits.OnesCount64(word)
		if n >= size {
			n -= size
			continue
		}
		for ; n > 0; n-- {
			word &= word - 1
		}
		return w<<6 | bits.TrailingZeros64(word)
	}
	return -1
}

// keep removes from s the nodes that are not in other.
func (s set) keep(other set) {
	for w := range s {
		s[w] &= other[w]
	}
}

func (s set) empty() bool {
	for _, word := range s {
		if word != 0 {
			return false
		}
	}
	return true
}

// all yields the nodes of the set in ascending order.
func (s set) all(yield func(int) bool) {
	for w, word := range s {
		for ; word != 0; word &= word - 1 {
			if !yield(w<<6 | bits.TrailingZeros64(word)) {
				return
			}
		}
	}
}

func (s set) size() int {
	n := 0
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

package audit

import (
	"bytes"
	"fmt"
	"testing"
)

// TestSharedTreeCopies: each copy keeps the tree that it had when it was made, also if the original
// starts again from a Tree, as it does after a snapshot.
func TestSharedTreeCopies(t *testing.T) {
	var shared SharedTree
	var tree Tree
	var copies []SharedTree
	var trees []Tree
	for n := range 4 * recentMax {
		if n == 2*recentMax+5 {
			shared = Share(tree)
		}
		copies, trees = append(copies, shared), append(trees, tree)
		line := fmt.Append(nil, "record ", n)
		shared.Append(line)
		tree.Append(line)
	}
	for n, c := range copies {
		last := trees[n].Message().GetLast()
		if c.Tree() != trees[n] || c.Size() != uint64(n) || !bytes.Equal(c.Last(), last) {
			t.Errorf("the copy after %d records has the size %d and the last leaf %x, want %x and an equal tree", n, c.Size(), c.Last(), last)
		}
	}
}

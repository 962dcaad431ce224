package audit

import (
	"fmt"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestTreeAgreesWithTlog compares the edge with a tree that keeps all of its hashes.
func TestTreeAgreesWithTlog(t *testing.T) {
	var stored []tlog.Hash
	read := tlog.HashReaderFunc(func(indexes []int64) (out []tlog.Hash, _ error) {
		for _, i := range indexes {
			out = append(out, stored[i])
		}
		return out, nil
	})
	var tree Tree
	for n := range int64(300) {
		if want, err := tlog.TreeHash(n, read); err != nil || tree.Root() != want {
			t.Fatalf("Root() of %d records = %v, want %v (%v)", n, tree.Root(), want, err)
		}
		if again, err := TreeOf(tree.Message()); err != nil || again != tree {
			t.Fatalf("TreeOf(Message()) of %d records differs from the tree (%v)", n, err)
		}
		line := fmt.Appendf(nil, "record %d", n)
		more, err := tlog.StoredHashes(n, line, read)
		if err != nil {
			t.Fatal(err)
		}
		stored = append(stored, more...)
		tree.Append(line)
	}
	short := tree.Message()
	short.Edge = short.Edge[1:]
	if _, err := TreeOf(short); err == nil {
		t.Error("TreeOf accepts an edge that lacks a byte")
	}
}

package state_test

import (
	"bytes"
	"testing"
	"time"

	"warden/api"
	"warden/store"
)

// TestApproval checks that an approval gets the time of its command, whatever time the proposer
// sent, and that it is dropped when the node's key changes.
func TestApproval(t *testing.T) {
	w := newWorld(t)
	now := func() *api.Node { return w.s.View().Node(w.worker.Id) }
	change := func(f func(*api.Node)) {
		t.Helper()
		n := api.Clone(now())
		f(n)
		w.ok(store.Put(n, now().Meta.Version))
	}
	change(func(n *api.Node) { n.ApprovedNs = w.now + int64(1000*time.Hour) })
	approved := now().ApprovedNs
	if approved != w.now {
		t.Errorf("approved at %d by a command of %d", approved, w.now)
	}
	next := bytes.Repeat([]byte{7}, 32)
	change(func(n *api.Node) { n.NextKeyHash = next })
	if now().ApprovedNs != approved {
		t.Error("the approval is gone, but the renewal may still fail")
	}
	change(func(n *api.Node) { n.KeyHash, n.NextKeyHash = next, nil })
	if now().ApprovedNs != 0 {
		t.Error("the approval of a key counts for the next one")
	}
}

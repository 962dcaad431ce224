package feed

import (
	"testing"

	"warden"
)

// A node learns of a peer's removal ahead of a large pending update, and the rest of that update
// does not bring the peer back.
func TestRemovalOvertakes(t *testing.T) {
	for name, before := range map[string]func(*site, *listener){
		"before an update": func(*site, *listener) {},
		"in an update":     func(_ *site, n *listener) { n.take(n.subscriber.Next()) },
		"in a new session": func(s *site, n *listener) { s.connect(n, s.feed, "n1") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 3)
			n := s.connect(nil, s.feed, "n1")
			n.catchUp()
			index := n.Index
			// The update needs several sets, and has a new peer that is removed too.
			s.scale(12_000)
			s.putNode(3, "a", warden.ApplyVersion)
			s.commit()
			before(s, n)
			woken := false
			n.subscriber.wake = func() { woken = true }
			s.removeNode("n2")
			s.removeNode("n3")
			if s.commit(); !woken {
				t.Error("the removal did not wake the subscriber")
			}
			if n.take(n.subscriber.Removals()); n.Peers().Peers["n2"] != nil || n.Index != index || len(n.Ports().Tasks) > 0 {
				t.Fatalf("the node has the peers %v at index %d, want only the removal, at index %d", n.Peers().Peers, n.Index, index)
			}
			if again := n.subscriber.Removals(); again != nil {
				t.Errorf("the second Removals() = %v, want nil", again)
			}
			for set := n.subscriber.Next(); set != nil; set = n.subscriber.Next() {
				if n.take(set); len(n.Peers().Peers) != 2 {
					t.Fatalf("the update has brought a removed peer back: %v", n.Peers().Peers)
				}
			}
			if len(n.Ports().Tasks) != len(s.tasks) {
				t.Errorf("the node hears of %d tasks, want %d", len(n.Ports().Tasks), len(s.tasks))
			}
		})
	}
}

// TestEarlierRemovalOvertakes covers a removal that is older than the update or than the manager.
func TestEarlierRemovalOvertakes(t *testing.T) {
	for name, after := range map[string]func(*site, *listener){
		"the update contains it": func(_ *site, n *listener) { n.take(n.subscriber.Next()) },
		"the manager is new":     func(s *site, n *listener) { s.connect(n, s.newFeed(), "n1") },
	} {
		s := newSite(t, 3)
		n := s.connect(nil, s.feed, "n1")
		n.catchUp()
		s.scale(12_000)
		s.removeNode("n2")
		s.commit()
		after(s, n)
		if set := n.subscriber.Removals(); set != nil {
			n.take(set)
		}
		if n.Peers().Peers["n2"] != nil {
			t.Errorf("%s: the removal waits for the update", name)
		}
	}
}

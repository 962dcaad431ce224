package dispatcher

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/network/feed"
)

// fedNode is the stream and the subscriber of a feeder. It acknowledges a set only when told to.
type fedNode struct {
	grpc.BidiStreamingClient[api.NetworkSet, api.NetworkAck]
	feeder  *feeder
	isLarge func() bool
	left    atomic.Int64 // the sets of the update that Next has not returned
	removal atomic.Pointer[feed.Set]
	got     chan *feed.Set
}

// startFeeding starts to send an update of so many sets.
func startFeeding(t *testing.T, d *Dispatcher, sets int64, isLarge func() bool) *fedNode {
	n := &fedNode{isLarge: isLarge, got: make(chan *feed.Set, 1)}
	n.left.Store(sets)
	n.feeder = &feeder{s: &session{d: d, ctx: t.Context()}, subscriber: n, stream: n, late: time.NewTimer(time.Hour)}
	n.feeder.wake()
	synctest.Wait()
	return n
}

func (n *fedNode) acknowledge()             { n.feeder.next() }
func (n *fedNode) Context() context.Context { return n.feeder.s.ctx }
func (n *fedNode) SendMsg(set any) error    { n.got <- set.(*feed.Set); return nil }
func (n *fedNode) FarBehind() bool          { return n.left.Load() > 0 && n.isLarge() }
func (n *fedNode) Removals() *feed.Set      { return n.removal.Swap(nil) }
func (*fedNode) Close()                     {}

func (n *fedNode) Next() *feed.Set {
	switch left := n.left.Add(-1); {
	case left < 0:
		return nil
	case left == 0:
		return &feed.Set{Index: 1, Since: time.Now()}
	}
	return &feed.Set{Since: time.Now()}
}

func always() bool { return true }

func TestLargeSetsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		// The lease is lost while a set waits for its turn. Without the lease, no set looks large.
		lease := func() bool { return time.Since(began)%(2*setTurn) < setTurn/2 }
		d := &Dispatcher{pushes: map[string]zoneTurns{}, cfg: Config{MayPush: lease}}
		send := func(large bool, want time.Duration) *fedNode {
			t.Helper()
			n := startFeeding(t, d, 1, func() bool { return large && lease() })
			if built := (<-n.got).Since.Sub(began); built != want {
				t.Fatalf("a set (large: %t) was built after %v, want %v", large, built, want)
			}
			return n
		}
		send(true, 0).acknowledge()
		for range pushesAtOnce {
			send(true, 0)
		}
		d.turnsOf("").assignments.await(t.Context())
		send(false, 0)
		send(true, 2*setTurn)
		time.Sleep(setTurn)
		if send(true, 4*setTurn); len(d.turnsOf("").networkSets.slots) != 1 {
			t.Error("a set that became large while the manager caught up took no turn")
		}
	})
}

// TestRemovalNeedsNoTurn puts 1,000 silent nodes between a node that is in the middle of an update
// and a node that waits for its turn. Both hear of a removal at once, and neither loses its place.
func TestRemovalNeedsNoTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := &Dispatcher{pushes: map[string]zoneTurns{}, cfg: Config{MayPush: always}}, time.Now()
		const silent = 1000
		first := startFeeding(t, d, 2, always)
		<-first.got
		for range silent {
			startFeeding(t, d, 1, always)
		}
		last := startFeeding(t, d, 1, always)
		for range pushesAtOnce {
			startFeeding(t, d, 1, always)
		}
		removal := &feed.Set{}
		first.removal.Store(removal)
		last.removal.Store(removal)
		first.acknowledge()
		last.feeder.wake()
		for _, n := range []*fedNode{first, last} {
			if got := <-n.got; got != removal || time.Since(began) != 0 {
				t.Fatalf("after %v a node got %+v, want the removal at once", time.Since(began), got)
			}
			n.acknowledge()
		}
		if <-first.got; time.Since(began) != 0 {
			t.Errorf("the second set of an update came after %v, want it in the same turn", time.Since(began))
		}
		if <-last.got; time.Since(began) != silent/pushesAtOnce*setTurn {
			t.Errorf("the waiting node got its update after %v, want %v", time.Since(began), silent/pushesAtOnce*setTurn)
		}
	})
}

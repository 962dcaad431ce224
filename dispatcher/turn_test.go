package dispatcher

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/network/feed"
)

// TestRenewalsTakeTurns: a renewal waits until another is through, but no longer than a turn for
// nodes that never finish.
func TestRenewalsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := &Dispatcher{renewals: newTurns(renewalsAtOnce, renewalTurn)}, time.Now()
		quick, end := context.WithTimeout(t.Context(), time.Millisecond)
		defer end()
		d.renewals.await(quick)
		for range renewalsAtOnce - 1 {
			d.renewals.await(t.Context())
		}
		for _, want := range []time.Duration{time.Millisecond, renewalTurn} {
			if d.renewals.await(t.Context()); time.Since(began) != want {
				t.Errorf("await() returned after %v, want %v", time.Since(began), want)
			}
		}
	})
}

func TestSlowNodesDelayOnlyTheirZone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := &Dispatcher{pushes: map[string]zoneTurns{}}, time.Now()
		for range pushesAtOnce {
			d.turnsOf("slow").assignments.await(t.Context())
		}
		for i, zone := range []string{"other", "slow"} {
			if d.turnsOf(zone).assignments.await(t.Context()); time.Since(began) != time.Duration(i)*pushTurn {
				t.Errorf("zone %s got a turn after %v, want %d turns", zone, time.Since(began), i)
			}
		}
	})
}

// silentStream takes network sets, and acknowledges none.
type silentStream struct {
	grpc.BidiStreamingClient[api.NetworkSet, api.NetworkAck]
	ctx context.Context
}

func (s silentStream) Context() context.Context { return s.ctx }
func (silentStream) SendMsg(any) error          { return nil }

// behind is a follower that always has a set. The set is large if the function returns true.
type behind func() bool

func (far behind) FarBehind() bool { return far() }
func (behind) Next() *feed.Set     { return &feed.Set{Since: time.Now()} }
func (behind) Close()              {}

func TestLargeSetsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		// The lease is lost while a set waits for its turn. Without the lease, no set looks large.
		lease := func() bool { return time.Since(began)%(2*setTurn) < setTurn/2 }
		d := &Dispatcher{pushes: map[string]zoneTurns{}, cfg: Config{MayPush: lease}}
		send := func(large bool, want time.Duration) *feeder {
			t.Helper()
			f := &feeder{s: &session{d: d}, follower: behind(func() bool { return large && lease() }), stream: silentStream{ctx: t.Context()}, late: time.NewTimer(time.Hour)}
			if f.next(); f.sent.Since.Sub(began) != want {
				t.Fatalf("a set (large: %t) was built after %v, want %v", large, f.sent.Since.Sub(began), want)
			}
			return f
		}
		send(true, 0).endTurn()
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

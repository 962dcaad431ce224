package store_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestLeaderResetsTime checks that a leader whose clock is behind the state refuses commands with a
// hint at reset-time, and that every manager can lead after the reset.
func TestLeaderResetsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		c := newCluster(t, 3, func(cfg *store.Config) {
			cfg.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		})
		handOver := func(to string) *store.Store {
			t.Helper()
			if err := c.leader().TransferLeadershipTo(t.Context(), to); err != nil {
				t.Fatal(err)
			}
			return c.leader()
		}
		ahead.Store(int64(365 * 24 * time.Hour))
		first := c.leader().Leader()
		storetest.Propose(t, c.leader(), store.Put(storetest.Zone("ahead"), 0))
		ahead.Store(0)
		members, _ := c.leader().Configuration()
		s := handOver(members[slices.IndexFunc(members, func(m store.Member) bool { return m.ID != first })].ID)
		if err := s.Barrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Propose(t.Context(), storetest.Command()); warden.CodeOf(err) != warden.CodeClock || !strings.Contains(warden.HintOf(err), "wardenctl swarm reset-time") {
			t.Fatalf("Propose = %v with hint %q, want [clock] and the command", err, warden.HintOf(err))
		}
		watch := s.Watch(api.Kind_KIND_SERVICE)
		defer watch.Close()
		reset := store.Command(&api.Actor{Kind: "uid", Name: "0"}, &api.Operation{Of: &api.Operation_ResetTime{ResetTime: &api.ResetTime{}}})
		if _, err := s.Propose(t.Context(), reset); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if changes, err := watch.Next(ctx); !changes.Resync {
			t.Errorf("a watcher was told %+v, %v; want a resync", changes, err)
		}
		storetest.Propose(t, handOver(first), store.Put(storetest.Zone("right"), 0))
	})
}

package manager

import (
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestOnlyWitnessedTimePrunes: jumps of the wall clock and new leaders prune nothing, and seven
// days on the monotonic clock do.
func TestOnlyWitnessedTimePrunes(t *testing.T) {
	var ahead atomic.Int64
	cluster := storetest.Cluster(warden.NewID())
	cluster.AuditRetentionNs = int64(api.AuditRetentionMin)
	s := storetest.Configured(t, store.Config{ClusterID: cluster.Id, NodeID: warden.NewID(),
		Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }}, store.Wrap(cluster))
	storetest.Propose(t, s, store.Put(storetest.Zone("pruned"), 0))
	storetest.Propose(t, s, store.Put(storetest.Zone("old"), 0))
	newLeader := func() *auditAger {
		a := &auditAger{store: s, actor: store.System("housekeeping", "")}
		a.begin()
		return a
	}
	pass := func(a *auditAger, d time.Duration) {
		t.Helper()
		a.began = a.began.Add(-d)
		if err := a.step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	a, deposed := newLeader(), newLeader()
	pass(a, time.Hour)
	pass(deposed, time.Hour)
	if got := s.View().Witnessed(); got != time.Hour {
		t.Fatalf("after two leaders have counted the same hour, Witnessed = %s", got)
	}

	const decade = 10 * 365 * 24 * time.Hour
	ahead.Store(int64(decade))
	storetest.Propose(t, s, store.Put(storetest.Zone("young"), 0))
	pass(a, 0)
	pass(newLeader(), 0)
	ahead.Store(0)
	if _, err := s.Propose(t.Context(), store.NamedCommand("reset time", &api.Actor{Kind: "uid", Name: "0"}, &api.Operation{Of: &api.Operation_ResetTime{ResetTime: &api.ResetTime{}}})); err != nil {
		t.Fatal(err)
	}
	// The monotonic clock of a virtual machine can jump, too. One step counts at most an hour.
	pass(a, decade)
	for hours := 1; hours < 7*24; hours++ {
		if first := s.View().AuditFirst(); first != 1 {
			t.Fatalf("AuditFirst after %d hours = %d, want 1", hours, first)
		}
		pass(a, time.Hour)
	}
	pass(a, 0)
	// Record 2 is due as well. It stays as the proof that record 1 was old enough.
	if tree := s.View().AuditTree(); s.View().AuditFirst() != 2 || tree.Size() != 5 {
		t.Errorf("after 7 days the log has the records %d to %d, want 2 to 5", s.View().AuditFirst(), tree.Size())
	}
}

package agent

import (
	"testing"

	"warden"
	"warden/api"
)

// An eviction also ends the session. Evict reports success even if it wakes after both events, and
// reports failure if the session ended without an eviction.
func TestEvictAfterSessionEnded(t *testing.T) {
	a := New(Config{NodeID: warden.NewID(), Zone: func() string { return warden.DefaultZone }})
	s, order := newSession(a, "manager"), &api.EvictRequest{NodeId: a.cfg.NodeID}
	s.finish()
	if _, err := s.Evict(t.Context(), order); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Evict(session ended) = %v, want %s", err, warden.CodeUnavailable)
	}
	close(s.evicted)
	for range 64 { // A select chooses at random among its ready cases.
		if _, err := s.Evict(t.Context(), order); err != nil {
			t.Fatalf("Evict(tasks gone, session ended) = %v, want nil", err)
		}
	}
}

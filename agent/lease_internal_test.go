package agent

import (
	"testing"

	"warden/api"
)

// A nonce is a time, so a nonce from the future would give a longer lease than the leader waits.
func TestOnlyNoncesOfThisStreamCount(t *testing.T) {
	for nonce, want := range map[int64]bool{0: false, 99: false, 100: true, 200: true, 201: false} {
		s := &leaseStream{opened: 100, news: make(chan struct{}, 1)}
		s.asked.Store(200)
		s.take(&api.LeaseRenewal{Nonce: nonce})
		if got := s.renewal.Load() != nil; got != want {
			t.Errorf("the stream has taken the nonce %d: %t, want %t", nonce, got, want)
		}
	}
}

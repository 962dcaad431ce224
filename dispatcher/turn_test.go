package dispatcher

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestRenewalsTakeTurns: a renewal waits until another is through, but no longer than a turn for
// nodes that never finish.
func TestRenewalsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, began := &Dispatcher{renewals: make(chan struct{}, renewalsAtOnce)}, time.Now()
		quick, end := context.WithTimeout(t.Context(), time.Millisecond)
		defer end()
		d.awaitTurn(quick)
		for range renewalsAtOnce - 1 {
			d.awaitTurn(t.Context())
		}
		for _, want := range []time.Duration{time.Millisecond, renewalTurn} {
			if d.awaitTurn(t.Context()); time.Since(began) != want {
				t.Errorf("awaitTurn() returned after %v, want %v", time.Since(began), want)
			}
		}
	})
}

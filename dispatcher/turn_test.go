package dispatcher

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A renewal waits for another one to finish, but only for a limited time.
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

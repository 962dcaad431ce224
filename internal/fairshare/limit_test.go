package fairshare

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A caller with a long queue gets one turn, and then a later caller gets the next.
func TestAQueueDelaysOnlyItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, served := &Limit{Each: 1, Total: 2}, make(chan string, 99)
		for _, caller := range []string{"a", "a", "a", "a", "b", "b", "b", "b", "late"} {
			go func() {
				release, _ := s.Wait(t.Context(), caller, 1)
				served <- caller
				time.Sleep(time.Second)
				release()
				release()
			}()
			time.Sleep(time.Millisecond)
		}
		if got := []string{<-served, <-served, <-served}; !slices.Equal(got, []string{"a", "b", "late"}) {
			t.Errorf("the first turns go to %q, want a, b and late", got)
		}
		if _, ok := s.Try("another", 1); ok {
			t.Error("Try succeeds beyond the total")
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := s.Wait(ended, "another", 1); err == nil {
			t.Error("Wait succeeds although its context has ended")
		}
		time.Sleep(time.Minute)
		if _, ok := s.Try("a", 1); !ok || len(s.callers) != 1 {
			t.Errorf("after all turns, Try = %t with %d accounts, want true with 1", ok, len(s.callers))
		}
	})
}

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &Pace{Burst: 10, PerSecond: 2}
		for _, c := range []struct {
			caller string
			n      int
			waits  time.Duration
		}{{"a", 10, 0}, {"b", 10, 0}, {"a", 4, 2 * time.Second}, {"b", 4, 0}} {
			start := time.Now()
			if err := p.Spend(t.Context(), c.caller, c.n); err != nil || time.Since(start) != c.waits {
				t.Errorf("Spend(%s, %d) = %v after %s, want nil after %s", c.caller, c.n, err, time.Since(start), c.waits)
			}
		}
	})
}

// A caller within its pace gets no timer. With one, the result would be random if the context has
// ended, and many callers at once would crash the race detector.
func TestPaceStartsNoTimerWithoutAWait(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	p := &Pace{Burst: 100, PerSecond: 1}
	for range p.Burst {
		if err := p.Spend(ctx, "a", 1); !errors.Is(err, context.Canceled) {
			t.Fatalf("Spend() = %v after the context has ended, want %v", err, context.Canceled)
		}
	}
}

package plane

import (
	"context"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
)

// TestGuard checks after how much silence the watchdog declares a process hung.
func TestGuard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		heard := make(chan struct{}, 1)
		alarms := make(chan time.Duration, 10)
		go watchdog(ctx, heard, func(silence time.Duration) { alarms <- silence }) // ends with ctx
		for range 1000 {
			time.Sleep(beatTime)
			heard <- struct{}{}
		}
		synctest.Wait()
		if len(alarms) > 0 {
			t.Errorf("an alarm after %v of silence, though the process speaks every %v", <-alarms, beatTime)
		}
		time.Sleep(3*patience*tick + tick/2)
		heard <- struct{}{}
		time.Sleep(4*patience*tick - tick)
		synctest.Wait()
		close(alarms)
		if got, want := slices.Collect(each(alarms)), []time.Duration{patience * tick, 2 * patience * tick}; !slices.Equal(got, want) {
			t.Errorf("alarms after %v of silence, want %v", got, want)
		}
		cancel()
		synctest.Wait()
	})
}

// each yields the remaining values of a closed channel.
func each[T any](c <-chan T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for v := range c {
			if !yield(v) {
				return
			}
		}
	}
}

// TestBeat checks that a watcher receives a heartbeat after each call of beat, unless there is a
// real change to report.
func TestBeat(t *testing.T) {
	s := newStatus("1")
	s.report(&api.NetworkReport{Tunnel: "kernel"})
	var told view
	if first, _ := s.since(&told); first.GetBeat() || first.GetReport().GetTunnel() != "kernel" {
		t.Errorf("the first status = %v, want the whole one", first)
	}
	if again, _ := s.since(&told); again != nil {
		t.Errorf("status without a change = %v, want none", again)
	}
	s.beat()
	if beat, _ := s.since(&told); !beat.GetBeat() {
		t.Errorf("status after a beat = %v, want a beat", beat)
	}
	s.beat()
	s.setReady(&api.TaskReady{TaskId: "t1", Ready: true})
	if change, _ := s.since(&told); change.GetBeat() || len(change.GetTasks()) != 1 {
		t.Errorf("status after a beat and a change = %v, want the change", change)
	}
}

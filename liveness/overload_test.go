package liveness

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

// TestOverloadHoldsReplacements has one node fall silent for good at second 0, beside others.
func TestOverloadHoldsReplacements(t *testing.T) {
	const down = warden.NodeDownAfter
	dead := func(int) bool { return true }
	slowUntil := func(end int) func(int) bool { return func(second int) bool { return second < end && second%10 != 0 } }
	for _, c := range []struct {
		name      string
		others    int
		areSilent func(second int) bool
		earlier   time.Duration // for how long the others were silent under an earlier leader
		released  time.Duration
		heldUntil time.Duration
	}{
		{name: "a few die", others: many - 2, areSilent: dead},
		{name: "many die", others: many - 1, areSilent: dead, heldUntil: down + surgeTime},
		{name: "many died long ago", others: many, areSilent: dead, earlier: time.Hour},
		{name: "a few are slow", others: many - 2, areSilent: slowUntil(1000)},
		{name: "many are slow for a while", others: many, areSilent: slowUntil(100), heldUntil: 101*time.Second + down},
		{name: "many stay slow", others: many, areSilent: slowUntil(1000), heldUntil: down + brakeTime},
		{name: "an admin has released the brake", others: many, areSilent: slowUntil(1000), released: 2 * time.Second},
	} {
		var o overload
		start := time.Now()
		history := func(w worker) catch { return catch{since: w.heard, hasTasks: true} }
		for second := 8; second < 400; second++ {
			now := start.Add(time.Duration(second) * time.Second)
			nodes := []worker{{id: "n", heard: start, silent: true}}
			for i := range c.others {
				nodes = append(nodes, worker{id: fmt.Sprint(i), heard: now.Add(-8*time.Second - c.earlier), silent: c.areSilent(second)})
			}
			released := time.Time{}
			if c.released > 0 {
				released = start.Add(c.released)
			}
			if o.judge(nodes, history, down, released, now); o.held["n"] != (now.Sub(start) < c.heldUntil) {
				t.Errorf("%s: held at second %d = %t, want held for %v", c.name, second, o.held["n"], c.heldUntil)
				break
			}
		}
	}
}

// TestOverloadShowsAsTheBrake has one silent worker of three, which the brake alone would not hold.
func TestOverloadShowsAsTheBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		w.run(warden.NodeDownAfter-time.Second, 2)
		w.overload.silent[w.workers[2]] = catch{since: time.Now(), hasTasks: true}
		for i := range many {
			w.overload.returned[fmt.Sprint(i)] = time.Now()
		}
		w.run(time.Second, 2)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_BRAKED)
		if got := w.Facts(w.store.View().Nodes(), time.Now()).NodesBraked; got != 1 {
			t.Errorf("NodesBraked = %d, want 1", got)
		}
		w.run(time.Minute, 2)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_UNSPECIFIED)
	})
}

package liveness

import (
	"cmp"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

// TestOverloadHoldsReplacements has the node n fall silent for good at second 0, beside others. All
// times are in seconds.
func TestOverloadHoldsReplacements(t *testing.T) {
	dead := func(int) int { return 0 }
	slowUntil := func(end int) func(int) int {
		return func(second int) int {
			if second < end {
				return second - second%10
			}
			return second
		}
	}
	for _, c := range []struct {
		name   string
		others int
		heard  func(second int) int // when the others last answered
		// for how long n and the others were silent under an earlier leader
		earlier, othersEarlier int
		isEmpty                bool // n had no tasks when it fell silent
		patience               int  // added to the time after which a node is down
		stallsUntil            int  // the leader does not judge from second 20 until then
		released, heldUntil    int
	}{
		{name: "a few die", others: many - 2, heard: dead},
		{name: "many die", others: many - 1, heard: dead, heldUntil: 42},
		{name: "many die, and count as down late", others: many, heard: dead, patience: 40, heldUntil: 82},
		{name: "many die before the first task of n", others: many, heard: dead, isEmpty: true, heldUntil: 42},
		{name: "many died long ago", others: many, heard: dead, othersEarlier: 3600},
		{name: "many were held before an election", others: many, heard: dead, othersEarlier: 100, heldUntil: 42},
		{name: "only n was held before an election", earlier: 100, heldUntil: 42},
		{name: "the leader stalls", others: many, heard: dead, stallsUntil: 50, heldUntil: 110},
		{name: "a few are slow", others: many - 2, heard: slowUntil(1000)},
		{name: "many are slow for a while", others: many, heard: slowUntil(100), heldUntil: 172},
		{name: "many stay slow", others: many, heard: slowUntil(1000), heldUntil: 312},
		{name: "all answers arrive late", others: many, heard: func(second int) int { return second - 8 }, heldUntil: 312},
		{name: "an admin has released the brake", others: many, heard: slowUntil(1000), released: 2},
	} {
		var o overload
		at := func(second int) time.Time { return time.Unix(int64(1e9+second), 0) }
		history := func(w worker) catch {
			if w.id == "n" {
				return catch{since: at(-c.earlier), hasTasks: !c.isEmpty}
			}
			return catch{since: w.heard.Add(-time.Duration(c.othersEarlier) * time.Second), hasTasks: true}
		}
		for second := 8; second < 400; second++ {
			if second >= 20 && second < c.stallsUntil {
				continue
			}
			node := func(id string, heard int) worker {
				return worker{id: id, heard: at(heard), silent: second-heard >= 8, down: second-heard > 12+c.patience}
			}
			nodes := []worker{node("n", 0)}
			for i := range 2 * many {
				if i < c.others {
					nodes = append(nodes, node(fmt.Sprint(i), c.heard(second)))
				} else {
					nodes = append(nodes, node(fmt.Sprint(i), second))
				}
			}
			o.judge(nodes, history, warden.NodeDownAfter, at(cmp.Or(c.released, -1e6)), at(second))
			if o.held["n"] != (second < c.heldUntil) {
				t.Errorf("%s: held at second %d = %t, want held until %d", c.name, second, o.held["n"], c.heldUntil)
				break
			}
		}
	}
}

// TestOverloadShowsAsTheBrake has one silent worker of three, which the brake alone would not hold.
func TestOverloadShowsAsTheBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		w.run(warden.NodeDownAfter, 2)
		id := w.workers[2]
		w.overload = overload{held: map[string]bool{id: true}, silent: map[string]straggler{id: {catch: catch{hasTasks: true}}}}
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_BRAKED)
		if got := w.Facts(w.store.View().Nodes(), time.Now()).NodesBraked; got != 1 {
			t.Errorf("NodesBraked = %d, want 1", got)
		}
		w.overload = overload{judged: time.Now().Add(-5 * time.Second)}
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_AWAITED)
		w.run(time.Second, 2)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_UNSPECIFIED)
	})
}

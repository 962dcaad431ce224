package agent

import (
	"testing"
	"time"
)

// Whatever a manager asks for, a node dials again before it counts as down.
func TestRedialPause(t *testing.T) {
	now := time.Now()
	for _, c := range []struct{ spread, silence, most time.Duration }{
		{0, 0, 0},
		{-time.Hour, 0, 0},
		{time.Second, 0, time.Second},
		{time.Hour, 0, spreadMax},
		{time.Hour, spreadEnd - time.Second, time.Second},
		{time.Hour, silenceMax, 0},
	} {
		r, longest := &redial{now.Add(-c.silence), c.spread}, time.Duration(0)
		for range 200 {
			longest = max(longest, r.pause(now))
		}
		if longest > c.most || longest < c.most/2 {
			t.Errorf("%+v: the longest pause is %s", c, longest)
		}
		if got := r.backoff(now); got < dialBackoffMin || got > max(dialBackoffMin, c.most/3) {
			t.Errorf("%+v: backoff() = %s", c, got)
		}
	}
}

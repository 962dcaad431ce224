package logcursor

import (
	"slices"
	"testing"

	"warden/api"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestLogGoesOn: after a reconnect, exactly the repeated lines are dropped. This also holds if
// lines have the same time, or if the first lines have been deleted in the meantime.
func TestLogGoesOn(t *testing.T) {
	for name, c := range map[string]struct{ before, again, want []int64 }{
		"all again":          {[]int64{1, 2, 3}, []int64{1, 2, 3, 4}, []int64{1, 2, 3, 4}},
		"the same time":      {[]int64{1, 2, 2}, []int64{1, 2, 2, 2, 2, 3}, []int64{1, 2, 2, 2, 2, 3}},
		"only a tail before": {[]int64{5, 6}, []int64{1, 2, 5, 6, 7}, []int64{5, 6, 7}},
		"the first are gone": {[]int64{1, 2, 3}, []int64{5, 6}, []int64{1, 2, 3, 5, 6}},
		"out of order":       {[]int64{1, 3}, []int64{1, 3, 2, 4}, []int64{1, 3, 2, 4}},
		"nothing new":        {[]int64{1, 2}, []int64{1, 2}, []int64{1, 2}},
	} {
		var cur Cursor
		var got []int64
		for _, part := range [][]int64{c.before, c.again} {
			cur.Resume(-1)
			for _, at := range part {
				if !cur.Passed(&api.LogChunk{TimeNs: at}) {
					got = append(got, at)
				}
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: sent %v, want %v", name, got, c.want)
		}
	}
}

// TestTailAmongEqualTimes: a resumed log does not deliver the lines before the tail, even if they
// have the same time as the tail's first line.
func TestTailAmongEqualTimes(t *testing.T) {
	var cur Cursor
	for range 2 {
		cur.Passed(&api.LogChunk{TimeNs: 5})
	}
	if got := cur.Resume(2); got != 5 {
		t.Errorf("Resume(2) = %d, want 5", got)
	}
	for _, at := range []int64{5, 5, 5, 5, 6} {
		if got := cur.Passed(&api.LogChunk{TimeNs: at}); got != (at == 5) {
			t.Errorf("Passed(%d) = %t", at, got)
		}
	}
}

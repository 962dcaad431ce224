package tasks

import (
	"errors"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden/api"
)

// TestPeriodAndTail: a reader gets the last lines of the period exactly once. This holds however
// often the node disconnects, and also if the node ignores SinceNs. A resumed call gets the tail as
// it was when the first call began, and all later lines.
func TestPeriodAndTail(t *testing.T) {
	const second = int64(time.Second)
	now := time.Unix(100, 0)
	rapid.Check(t, func(t *rapid.T) {
		times := rapid.SliceOfN(rapid.Int64Range(1, 12), 0, 40).Draw(t, "times")
		slices.Sort(times)
		r := &api.ControlLogsRequest{Tail: rapid.Int64Range(-1, 12).Draw(t, "tail"),
			SinceNs: second * rapid.Int64Range(0, 6).Draw(t, "since"), UntilNs: second * rapid.Int64Range(1, 13).Draw(t, "until")}
		tail, tailAt := r.Tail, r.UntilNs
		if began := second * rapid.Int64Range(0, 13).Draw(t, "began"); began != 0 {
			r.Tail, r.Resume, tailAt = -1, &api.LogsResume{Tail: tail, AgeNs: now.UnixNano() - began}, min(tailAt, began)
		}
		var log []*api.LogChunk
		var before, after, got []byte
		for i, at := range times {
			c := &api.LogChunk{TimeNs: at * second, Stderr: rapid.Bool().Draw(t, "stderr"), Data: []byte{byte(i)}}
			switch log = append(log, c); {
			case c.TimeNs < r.SinceNs || c.TimeNs > r.UntilNs:
			case c.TimeNs <= tailAt:
				before = append(before, byte(i))
			default:
				after = append(after, byte(i))
			}
		}
		if tail >= 0 {
			before = before[max(0, len(before)-int(tail)):]
		}
		breaks, older := rapid.SliceOfN(rapid.IntRange(0, 60), 0, 4).Draw(t, "breaks"), rapid.Bool().Draw(t, "older")
		node := func(asked *api.LogsRequest, each func(*api.LogChunk) error) error {
			for _, c := range log {
				if !older && c.TimeNs < asked.SinceNs {
					continue
				}
				if len(breaks) > 0 {
					if breaks[0]--; breaks[0] < 0 {
						breaks = breaks[1:]
						return errors.New("the session has ended")
					}
				}
				if err := each(c); err != nil {
					return err
				}
			}
			return nil
		}
		l := newTaskLog("task", r, now)
		for l.read(node, func(c *api.LogChunk) error { got = append(got, c.Data...); return nil }) != nil {
		}
		if want := append(before, after...); !slices.Equal(got, want) {
			t.Fatalf("read = lines %v, want %v", got, want)
		}
	})
}

package tasks

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
)

// script is what one log does in TestMerge.
type script struct {
	name  string
	steps []step
}

type step struct {
	after   time.Duration // since the step before
	written time.Duration // its time, since the start
	text    string        // one that ends in "~" goes on
}

func line(at time.Duration, text string) step { return step{written: at, text: text} }

// Merged lines are sorted by time, and each log keeps its own order. Long lines stay whole, and a
// quiet log delays the others only briefly.
func TestMerge(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	for _, c := range []struct {
		name   string
		follow bool
		logs   []script
		want   string
		within time.Duration // from the start to the last line
	}{
		{"two logs that are read to their end, one of them slowly", false, []script{
			{"a", []step{line(1*ms, "1"), line(3*ms, "3"), line(5*ms, "5")}},
			{"b", []step{{3 * s, 2 * ms, "2"}, {3 * s, 4 * ms, "4"}}},
		}, "a1 b2 a3 b4 a5", 6 * s},
		{"pieces of a line stay together", false, []script{
			{"a", []step{line(1*ms, "1~"), line(5*ms, "2~"), line(9*ms, "3")}},
			{"b", []step{line(2*ms, "1"), line(3*ms, "2")}},
		}, "a1~ a2~ a3 b1 b2", 0},
		{"a line without an end is the last", false, []script{
			{"a", []step{line(1*ms, "1~")}},
			{"b", []step{line(2*ms, "1")}},
		}, "a1~ b1", 0},
		{"the past of a followed log is waited for", true, []script{
			{"a", []step{line(-9*s, "1"), line(-7*s, "3")}},
			{"b", []step{{500 * ms, -8 * s, "2"}}},
		}, "a1 b2 a3", 800 * ms},
		{"lines that are written while they are followed", true, []script{
			{"a", []step{{2 * s, 2 * s, "1"}, {2 * s, 4 * s, "3"}}},
			{"b", []step{{2*s + 50*ms, 2*s - 10*ms, "0"}, {s, 3*s + 50*ms, "2"}}},
		}, "b0 a1 b2 a3", 4*s + 200*ms},
		{"a silent log", true, []script{
			{"a", []step{{2 * s, 2 * s, "1"}}},
			{"b", []step{{time.Hour, time.Hour, "2"}}},
		}, "a1 b2", time.Hour + 200*ms},
		{"a clock that is ahead, and one that is behind", true, []script{
			{"a", []step{{2 * s, time.Hour, "1"}, {s, time.Hour + s, "3"}}},
			{"b", []step{{2*s + 500*ms, -time.Hour, "2"}}},
		}, "a1 b2 a3", 3*s + 200*ms},
	} {
		t.Run(strings.ReplaceAll(c.name, " ", "_"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, m := time.Now(), newMerge(c.follow)
				for _, log := range c.logs {
					out := m.add()
					go func() {
						defer out.end()
						for _, step := range log.steps {
							time.Sleep(step.after)
							chunk := &api.LogChunk{TaskId: log.name, TimeNs: start.Add(step.written).UnixNano(),
								Data: []byte(step.text), End: api.LineEnd_LINE_END_NEWLINE}
							if strings.HasSuffix(step.text, "~") {
								chunk.End = api.LineEnd_LINE_END_NONE
							}
							if err := out.put(t.Context(), chunk); err != nil {
								t.Error(err)
							}
						}
					}()
				}
				m.seal()
				var got []string
				var last time.Duration
				err := m.run(t.Context(), func(c *api.LogChunk) error {
					got, last = append(got, c.TaskId+string(c.Data)), time.Since(start)
					return nil
				})
				if err != nil || strings.Join(got, " ") != c.want || last > c.within {
					t.Errorf("merge = %q after %v, %v, want %q within %v", strings.Join(got, " "), last, err, c.want, c.within)
				}
			})
		})
	}
}

// A task that never ends its line does not block the other logs, and unread output does not pile up
// in memory.
func TestMergeEndlessLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m, written := newMerge(true), 0
		endless, other := m.add(), m.add()
		go func() {
			defer endless.end()
			for endless.put(ctx, &api.LogChunk{TimeNs: int64(written + 1), End: api.LineEnd_LINE_END_NONE}) == nil {
				written++
			}
		}()
		synctest.Wait()
		if written > 8 {
			t.Errorf("%d lines are held for a reader that does not read", written)
		}
		go func() {
			defer other.end()
			_ = other.put(ctx, &api.LogChunk{TaskId: "other", TimeNs: 2, End: api.LineEnd_LINE_END_NEWLINE})
		}()
		synctest.Wait() // The other log has its line before the pieces are counted.
		sent := 0
		err := m.run(ctx, func(c *api.LogChunk) error {
			if sent++; c.TaskId == "other" {
				return fmt.Errorf("enough")
			}
			if sent > 10*piecesMax {
				t.Fatal("the other log never has its turn")
			}
			return nil
		})
		if err == nil || err.Error() != "enough" {
			t.Errorf("run() = %v", err)
		}
	})
}

// BenchmarkMerge is the cost of a line, by how many logs are read at once.
// Limit: a switch between goroutines.
func BenchmarkMerge(b *testing.B) {
	for _, logs := range []int{1, 16, logStreamsMax} {
		b.Run(fmt.Sprintf("logs=%d", logs), func(b *testing.B) {
			m := newMerge(false)
			for n := range logs {
				out := m.add()
				go func() {
					defer out.end()
					for i := n; i < b.N; i += logs {
						if out.put(b.Context(), &api.LogChunk{TimeNs: int64(i), End: api.LineEnd_LINE_END_NEWLINE}) != nil {
							return
						}
					}
				}()
			}
			m.seal()
			lines := 0
			if err := m.run(b.Context(), func(*api.LogChunk) error { lines++; return nil }); err != nil || lines != b.N {
				b.Fatalf("run() = %v, %d lines of %d", err, lines, b.N)
			}
		})
	}
}

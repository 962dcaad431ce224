// Package logcursor remembers how far a task's log has been read, so that a reader can ask for the
// rest after a break, and neither loses nor repeats a line. A manager uses it when a node
// reconnects, and wardenctl when its manager goes away.
//
// Lines have no numbers, so a cursor is a time and the count of the lines with that time.
package logcursor

import (
	"cmp"
	"math"
	"time"

	"warden/api"
)

// apartMax is how far one output of a task can lag behind the other in the log. If one output is
// silent, a resumed request goes back at most this far.
const apartMax = time.Minute

// Cursor is a position in one task's log. The zero value stands before the first line.
type Cursor struct {
	at    [2]mark // in standard output and standard error; each is ordered by time
	first int64   // the time of the first line that was read
	from  int64   // the last result of Resume
	lines int64
}

// Lines returns the number of lines that were read.
func (cur *Cursor) Lines() int64 { return cur.lines }

// Resume returns the time from which the log must be requested again, or 0 if no line was read.
// tail is the Tail of the request that delivered the first line, or -1.
func (cur *Cursor) Resume(tail int64) (sinceNs int64) {
	if cur.lines == 0 {
		return 0
	}
	for i := range cur.at {
		m := &cur.at[i]
		m.skip = m.same
		// Lines that were written together have the same time, and a tail can begin among them. The
		// resumed request then also returns the lines before the tail. If the whole tail has been
		// read, all lines with that time are skipped.
		if m.timeNs == cur.first && m.same <= tail && tail <= cur.lines {
			m.skip = math.MaxInt64
		}
	}
	out, errs := cmp.Or(cur.at[0].timeNs, cur.first), cmp.Or(cur.at[1].timeNs, cur.first)
	cur.from = max(cur.first, min(out, errs), max(out, errs)-int64(apartMax))
	return cur.from
}

// Passed reports whether the line lies before the cursor. Otherwise it moves the cursor past the
// line. The sender may send lines from before the time that Resume returned.
func (cur *Cursor) Passed(c *api.LogChunk) bool {
	at := &cur.at[0]
	if c.GetStderr() {
		at = &cur.at[1]
	}
	if c.GetTimeNs() < cur.from || at.passed(c.GetTimeNs()) {
		return true
	}
	cur.first = cmp.Or(cur.first, c.GetTimeNs())
	cur.lines++
	return false
}

// mark is how far one output of a task was read.
type mark struct {
	timeNs int64 // of the newest line
	same   int64 // the number of lines that were read with that time
	skip   int64 // the number of those lines that will come again
}

func (m *mark) passed(timeNs int64) bool {
	switch {
	case timeNs < m.timeNs && m.skip > 0:
		return true
	case timeNs == m.timeNs && m.skip > 0:
		m.skip--
		return true
	case timeNs == m.timeNs:
		m.same++
	case timeNs > m.timeNs:
		m.timeNs, m.same = timeNs, 1
	}
	m.skip = 0
	return false
}

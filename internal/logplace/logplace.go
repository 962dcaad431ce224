// Package logplace remembers how far a task's log has been read, so that a reader can ask for the
// rest after a break, and neither loses nor repeats a line. A manager uses it when a node
// reconnects, and wardenctl when its manager goes away.
//
// Lines have no numbers, so a place is a time and the count of the lines with that time.
package logplace

import (
	"cmp"
	"math"
	"time"

	"warden/api"
)

// apartMax is how far one output of a task can lag behind the other in the log. It bounds what is
// read again if one of the outputs is silent.
const apartMax = time.Minute

// Place is a place in one task's log. The zero value stands before the first line.
type Place struct {
	at    [2]mark // in standard output and standard error; each is ordered by time
	first int64   // the time of the first line that came
	from  int64   // what Resume has returned last
	lines int64
}

// Lines returns the number of lines that were read.
func (p *Place) Lines() int64 { return p.lines }

// Resume returns the time from which the log must be requested again, or 0 if no line was read.
// tail is the tail of the request that has brought the first line, or -1.
func (p *Place) Resume(tail int64) (sinceNs int64) {
	if p.lines == 0 {
		return 0
	}
	for i := range p.at {
		m := &p.at[i]
		m.skip = m.same
		// Lines that were written together have one time, and a tail can begin among them. If the
		// whole tail has come, the lines that it has left out must not count as new.
		if m.timeNs == p.first && m.same <= tail && tail <= p.lines {
			m.skip = math.MaxInt64
		}
	}
	out, errs := cmp.Or(p.at[0].timeNs, p.first), cmp.Or(p.at[1].timeNs, p.first)
	p.from = max(p.first, min(out, errs), max(out, errs)-int64(apartMax))
	return p.from
}

// Passed reports whether the line lies before the place. Otherwise it moves the place past the
// line. The sender may begin earlier than Resume has said.
func (p *Place) Passed(c *api.LogChunk) bool {
	at := &p.at[0]
	if c.GetStderr() {
		at = &p.at[1]
	}
	if c.GetTimeNs() < p.from || at.passed(c.GetTimeNs()) {
		return true
	}
	p.first = cmp.Or(p.first, c.GetTimeNs())
	p.lines++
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

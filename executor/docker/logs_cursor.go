package docker

import "time"

// apartMax is how much older a line can be than a line of the other output that stands before it in
// the log. The engine takes a line's time before it waits for its turn to write.
const apartMax = time.Second

// logCursor is how far a log has been read, so that a new stream neither loses nor repeats a line.
// The zero value stands before the first line.
type logCursor struct {
	first   time.Time  // no older line is wanted from a new stream
	outputs [2]logMark // stdout and stderr; each is ordered by time
}

// logMark is how far one output has been read.
type logMark struct {
	last  time.Time // of the newest line
	count int       // how many lines have had that time
	skip  int       // how many of those lines the current stream has yet to repeat
}

// begin sets the cursor to a time. No line must have been passed.
func (c *logCursor) begin(at time.Time) { c.first = at }

// newest returns the time of the cursor, or the zero time before the first line.
func (c *logCursor) newest() time.Time {
	return later(c.first, later(c.outputs[0].last, c.outputs[1].last))
}

// resume returns the time from which a new stream must repeat the log, or the zero time before the
// first line.
func (c *logCursor) resume() time.Time {
	for i := range c.outputs {
		c.outputs[i].skip = c.outputs[i].count
	}
	return later(c.first, c.newest().Add(-apartMax))
}

// passed reports whether an earlier stream has had the line. Otherwise it moves the cursor behind
// the line. output is 1 or 2.
func (c *logCursor) passed(output byte, at time.Time) bool {
	m := &c.outputs[output-1]
	switch {
	case m.skip > 0 && at.Before(m.last):
		return true
	case m.skip > 0 && at.Equal(m.last):
		m.skip--
		return true
	case at.Equal(m.last):
		m.count++
	case at.After(m.last):
		m.last, m.count, m.skip = at, 1, 0
	}
	if c.first.IsZero() {
		c.first = at
	}
	return false
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

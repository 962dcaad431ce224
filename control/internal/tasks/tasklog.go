package tasks

import (
	"cmp"

	"warden/api"
)

// taskLog tracks how far one task's log has been read across reconnects of its node, so that no
// line is lost or repeated.
type taskLog struct {
	id     string
	follow bool
	tail   int64
	since  int64 // earlier lines are not wanted
	// at holds the positions in standard output and standard error. Each stream is ordered by time.
	at    [2]logMark
	first int64 // time of the first line that came
}

// request returns a request for the unread part of the log.
func (l *taskLog) request() *api.LogsRequest {
	r := &api.LogsRequest{TaskId: l.id, Follow: l.follow, Tail: l.tail, SinceNs: l.since}
	if l.first == 0 {
		return r
	}
	l.since = max(l.since, l.first) // lines that Tail omitted stay omitted
	r.Tail, r.SinceNs = -1, max(l.since, min(cmp.Or(l.at[0].timeNs, l.since), cmp.Or(l.at[1].timeNs, l.since)))
	l.at[0].resume()
	l.at[1].resume()
	return r
}

// begins drops the tail limit if no line has been read yet, so that all lines from sinceNs on are
// read. It is for logs that start, or are followed, only from that time.
func (l *taskLog) begins(sinceNs int64) {
	if l.first == 0 {
		l.tail, l.since = -1, max(l.since, sinceNs)
	}
}

// passed reports whether the line is a duplicate or too old. Otherwise it records the line as read.
// Older nodes ignore since and send earlier lines.
func (l *taskLog) passed(c *api.LogChunk) bool {
	if c.TimeNs < l.since {
		return true
	}
	at := &l.at[0]
	if c.Stderr {
		at = &l.at[1]
	}
	if at.passed(c.TimeNs) {
		return true
	}
	l.first = cmp.Or(l.first, c.TimeNs)
	return false
}

// logMark is how far one output of a task was read.
type logMark struct {
	timeNs int64 // of the newest line
	same   int   // number of lines read with that timestamp
	skip   int   // number of those lines to skip after a resume
}

// resume prepares for the node to resend lines from timeNs or earlier.
func (m *logMark) resume() { m.skip = m.same }

func (m *logMark) passed(timeNs int64) bool {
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

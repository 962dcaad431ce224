package tasks

import (
	"errors"
	"time"

	"warden/api"
	"warden/internal/clients/logcursor"
)

// taskLog selects lines of one task's log, across reconnects of its node. The manager itself drops
// the lines after until, so that this works with nodes of every version.
type taskLog struct {
	id     string
	follow bool
	tail   int64
	tailAt int64 // if not 0, the tail counts back from this time
	since  int64 // earlier lines are not wanted
	until  int64 // if not 0, later lines are not wanted
	drop   int64 // the number of lines after since that come before the tail
	cursor logcursor.Cursor
}

// newTaskLog returns the part of a task's log that the request asks for at the time now.
func newTaskLog(id string, r *api.ControlLogsRequest, now time.Time) *taskLog {
	l := &taskLog{id: id, follow: r.Follow, tail: r.Tail, since: r.SinceNs, until: r.UntilNs}
	if r.Resume != nil {
		l.tail, l.tailAt = r.Resume.Tail, now.UnixNano()-r.Resume.AgeNs
	}
	if l.until != 0 && l.until < now.UnixNano() && (l.tailAt == 0 || l.until < l.tailAt) {
		l.tailAt = l.until
	}
	if since, known := r.GetResume().GetSinceNs()[id]; known {
		l.begins(since)
	} else if l.tail == 0 && l.tailAt != 0 {
		l.begins(l.tailAt + 1)
	}
	return l
}

// begins drops the tail limit if no line has been read yet, so that all lines from sinceNs on are
// read. It is for logs that start, or are followed, only from that time.
func (l *taskLog) begins(sinceNs int64) {
	if l.cursor.Lines() == 0 {
		l.tail, l.since = -1, max(l.since, sinceNs)
	}
}

// nodeLog makes one request to the task's node.
type nodeLog func(r *api.LogsRequest, each func(*api.LogChunk) error) error

// read passes the wanted lines that are still unread to put.
func (l *taskLog) read(node nodeLog, put func(*api.LogChunk) error) error {
	if l.tail > 0 && l.tailAt != 0 && l.cursor.Lines() == 0 {
		if err := l.findTail(node); err != nil {
			return err
		}
	}
	r := &api.LogsRequest{TaskId: l.id, Follow: l.follow, Tail: l.tail, SinceNs: l.since}
	if from := l.cursor.Resume(l.tail); from != 0 {
		r.Tail, r.SinceNs = -1, from
	}
	return within(node, r, l.until, func(c *api.LogChunk) error {
		if l.cursor.Passed(c) {
			return nil
		}
		if l.drop > 0 {
			l.drop--
			return nil
		}
		return put(c)
	})
}

// findTail converts l.tail into l.since and l.drop. A node can count a tail only from the end of
// the log, so findTail reads the log up to l.tailAt and counts the lines itself. It keeps no line
// in memory.
func (l *taskLog) findTail(node nodeLog) error {
	type start struct{ timeNs, lines int64 } // a time, and the number of lines since then
	older, newer, newest := start{timeNs: l.since}, start{timeNs: l.since}, int64(0)
	err := within(node, &api.LogsRequest{TaskId: l.id, Tail: -1, SinceNs: l.since}, l.tailAt, func(c *api.LogChunk) error {
		if c.TimeNs > newest && newer.lines >= l.tail {
			older, newer = newer, start{timeNs: c.TimeNs}
		}
		newest = max(newest, c.TimeNs)
		for _, s := range []*start{&older, &newer} {
			if c.TimeNs >= s.timeNs {
				s.lines++
			}
		}
		return nil
	})
	if err == nil {
		l.since, l.drop, l.tail = older.timeNs, max(0, older.lines-l.tail), -1
	}
	return err
}

// disorderMax is how far the lines of a log are expected to be out of order. Lines of standard
// output and standard error get their timestamps before they are written to the same file.
const disorderMax = time.Second

var errPast = errors.New("the log has passed the end of the period")

// within makes the request, and passes on the lines from r.SinceNs to untilNs. If untilNs is 0,
// there is no upper bound. A node that waits for an upgrade may ignore r.SinceNs.
func within(node nodeLog, r *api.LogsRequest, untilNs int64, each func(*api.LogChunk) error) error {
	past := false
	err := node(r, func(c *api.LogChunk) error {
		if c.TimeNs >= r.SinceNs && (untilNs == 0 || c.TimeNs <= untilNs) {
			return each(c)
		}
		if past = untilNs != 0 && c.TimeNs-int64(disorderMax) > untilNs; past {
			return errPast
		}
		return nil
	})
	if past {
		return nil
	}
	return err
}

package tasks

import (
	"context"
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/internal/chans"
)

// Timing of the merge of followed logs.
const (
	// lateMax is how long a line may be delayed and still be sent in order.
	lateMax = 200 * time.Millisecond
	openMax = time.Second // how long a log may take for its first line
)

// piecesMax is how many pieces of a long line are sent before other logs get a turn. A task that
// never ends its line therefore cannot block the other logs.
const piecesMax = 64

// merge merges the lines of several logs by timestamp, earliest first. Without follow, the order is
// exact. With follow, merge waits for a log while its backlog is still arriving, and holds a new
// line until it is lateMax old. A line that is delayed longer is sent out of order. The pieces of a
// long line stay together. merge buffers only a few lines of each log, so a slow reader causes
// backpressure.
type merge struct {
	follow bool
	wake   chan struct{} // holds a token after each change

	mu     sync.Mutex // guards the two below
	added  []*source
	sealed bool // no more logs are added
}

func newMerge(follow bool) *merge { return &merge{follow: follow, wake: make(chan struct{}, 1)} }

// source is one log. Its writer calls put, and finally end. Only run uses the other methods and
// fields.
type source struct {
	m     *merge
	lines chan *api.LogChunk

	head  *api.LogChunk
	quiet time.Time     // when head became empty
	spoke bool          // at least one line has arrived
	ended bool          // no more lines will arrive
	live  bool          // the whole backlog has arrived
	ahead time.Duration // lower bound of how far the node's clock is ahead
	// goesOn counts the pieces of the unfinished line of standard output and of standard error.
	goesOn [2]int
}

func (m *merge) poke() { chans.Notify(m.wake) }

// add adds a log. After seal, it may be called only while another log is still open.
func (m *merge) add() *source {
	s := &source{m: m, lines: make(chan *api.LogChunk, 4), quiet: time.Now()}
	m.mu.Lock()
	m.added = append(m.added, s)
	m.mu.Unlock()
	m.poke()
	return s
}

// seal lets run return once the existing logs have ended.
func (m *merge) seal() {
	m.mu.Lock()
	m.sealed = true
	m.mu.Unlock()
	m.poke()
}

func (s *source) put(ctx context.Context, c *api.LogChunk) error {
	select {
	case s.lines <- c:
		s.m.poke()
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *source) end() {
	close(s.lines)
	s.m.poke()
}

// run sends until all logs have ended and the merge is sealed. Errors: those of ctx and send.
func (m *merge) run(ctx context.Context, send func(*api.LogChunk) error) error {
	var all []*source
	var open *source // the log that is in the middle of a line
	for {
		m.mu.Lock()
		all, m.added = append(all, m.added...), nil
		sealed := m.sealed
		m.mu.Unlock()
		now := time.Now()
		all = slices.DeleteFunc(all, func(s *source) bool { return s.over(now) })
		if len(all) == 0 && sealed {
			return nil
		}
		if !slices.Contains(all, open) {
			open = nil
		}
		next, wait := m.next(all, open, now)
		// Nothing can be sent until the silent log delivers its next line.
		if next == nil && !m.follow && len(all) > 0 {
			silent := all[slices.IndexFunc(all, func(s *source) bool { return s.head == nil && (open == nil || s == open) })]
			select {
			case c, ok := <-silent.lines:
				silent.take(c, ok, now)
			case <-ctx.Done():
				return ctx.Err()
			}
			continue
		}
		if next == nil {
			timer := time.NewTimer(wait)
			select {
			case <-m.wake:
			case <-timer.C:
			case <-ctx.Done():
			}
			timer.Stop()
			if ctx.Err() != nil {
				return ctx.Err()
			}
			continue
		}
		line := next.head
		next.head, next.quiet = nil, now
		stream := 0
		if line.Stderr {
			stream = 1
		}
		next.goesOn[stream]++
		if line.End != api.LineEnd_LINE_END_NONE {
			next.goesOn[stream] = 0
		}
		open = nil
		if pieces := next.goesOn[0] + next.goesOn[1]; pieces > 0 && pieces%piecesMax != 0 {
			open = next
		}
		if err := send(line); err != nil {
			return err
		}
	}
}

// take records the log's next line or, if ok is false, its end.
func (s *source) take(c *api.LogChunk, ok bool, now time.Time) {
	if !ok {
		s.ended = true
		return
	}
	s.head, s.spoke = c, true
	s.ahead = max(s.ahead, time.Duration(c.TimeNs-now.UnixNano()))
	s.live = s.live || now.Sub(s.written()) < openMax
}

// over fetches the log's next line if one is available, and reports whether the log has ended.
func (s *source) over(now time.Time) bool {
	if s.head != nil || s.ended {
		return s.ended
	}
	select {
	case c, ok := <-s.lines:
		s.take(c, ok, now)
	default:
		patience := openMax
		if s.spoke {
			patience = lateMax
		}
		s.live = s.live || now.Sub(s.quiet) >= patience
	}
	return s.ended
}

// written returns when the head line was written, by this manager's clock. The result is never
// later than the line's arrival.
func (s *source) written() time.Time { return time.Unix(0, s.head.TimeNs).Add(-s.ahead) }

// next returns the log whose line is to be sent next. If no line is ready, it returns nil and how
// long to wait before checking again.
func (m *merge) next(all []*source, open *source, now time.Time) (*source, time.Duration) {
	const never = time.Hour
	if open != nil && open.head != nil {
		return open, 0
	}
	if open != nil && (!m.follow || now.Sub(open.quiet) < lateMax) {
		return nil, lateMax
	}
	var first *source
	silent, past := false, false
	for _, s := range all {
		switch {
		case s.head == nil:
			silent, past = true, past || !s.live
		case s.head.Notice:
			return s, 0
		case first == nil || s.head.TimeNs < first.head.TimeNs:
			first = s
		}
	}
	switch {
	case first == nil:
		return nil, never
	case !silent:
		return first, 0
	case !m.follow:
		return nil, never
	case past:
		return nil, lateMax / 4
	}
	if left := lateMax - now.Sub(first.written()); left > 0 {
		return nil, left
	}
	return first, 0
}

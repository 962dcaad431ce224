package auditlog

import (
	"fmt"
	"slices"
)

// Gap is a range of records that this manager should have on disk and lacks.
type Gap struct {
	From, To uint64 // inclusive
	// Lost is true if every other manager has answered that it cannot supply the record To.
	Lost bool
}

// String returns a phrase such as "the records 5 to 9".
func (g Gap) String() string {
	if g.From == g.To {
		return fmt.Sprintf("the record %d", g.From)
	}
	return fmt.Sprintf("the records %d to %d", g.From, g.To)
}

// Error makes a Gap the cause of an error, so that a reader can continue after the gap.
func (g Gap) Error() string {
	if g.Lost {
		return "this manager lacks " + g.String() + ", and no other manager can supply the range"
	}
	return "this manager lacks " + g.String() + ", and is fetching the range from the other managers"
}

// Health describes the state of a manager's copy. The copy is complete if Failure is nil and Gaps
// is empty.
type Health struct {
	// Failure is the reason why records cannot be written. It clears once the log has caught up.
	Failure error
	// Unwritten is the number of records that so far exist only in the raft log.
	Unwritten uint64
	Gaps      []Gap // in ascending order
	Segments  int

	written uint64
}

// Health returns the state of the log. It does no I/O and waits for none.
func (l *Log) Health() Health {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.health
	h.Gaps, h.Unwritten = slices.Clone(h.Gaps), l.size-min(h.written, l.size)
	return h
}

// fail records the outcome of a write, and logs when the outcome changes.
func (l *Log) fail(err error) {
	l.mu.Lock()
	before := l.health.Failure
	l.health.Failure = err
	l.mu.Unlock()
	switch {
	case err != nil && before == nil:
		l.cfg.Logger.Error("failed to write the audit log; the raft log keeps the records meanwhile", "error", err)
		signal(l.wake)
	case err == nil && before != nil:
		l.cfg.Logger.Info("the audit log has caught up")
	}
}

// report brings Health up to date after a change of the segments. The caller holds l.disk.
func (l *Log) report() {
	l.mu.Lock()
	defer l.mu.Unlock()
	var gaps []Gap
	next := l.first
	lacks := func(to uint64) {
		if next > to {
			return
		}
		g := Gap{From: next, To: to}
		if i := slices.IndexFunc(l.health.Gaps, func(old Gap) bool { return old.To == to }); i >= 0 {
			g.Lost = l.health.Gaps[i].Lost
		} else {
			signal(l.gapFound)
		}
		gaps = append(gaps, g)
	}
	for _, s := range l.segments {
		lacks(s.first - 1)
		next = max(next, s.good+1)
	}
	lacks(l.written.Size())
	l.health.Gaps, l.health.Segments, l.health.written = gaps, len(l.segments), l.written.Size()
}

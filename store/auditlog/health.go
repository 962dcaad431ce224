package auditlog

import (
	"fmt"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/chans"
)

// Gap is a range of records that this manager should have on disk and lacks.
type Gap struct {
	From, To uint64 // inclusive
	// Lost is true if every other manager has answered that it cannot supply the record To.
	Lost bool
	// Obstacle says why the last attempt to fetch the range failed, unless the range is lost.
	Obstacle string
}

// records returns a phrase such as "the records 5 to 9".
func records(from, to uint64) string {
	if from == to {
		return fmt.Sprintf("the record %d", from)
	}
	return fmt.Sprintf("the records %d to %d", from, to)
}

// Error makes a Gap the cause of an error, so that a reader can continue after the gap.
func (g Gap) Error() string {
	return "this manager lacks " + records(g.From, g.To) + g.outlook()
}

// outlook continues a sentence that names the gap.
func (g Gap) outlook() string {
	switch {
	case g.Lost:
		return ", which no other manager can supply"
	case g.Obstacle != "":
		return ", which it could not fetch yet (" + g.Obstacle + ")"
	}
	return ", which it is fetching from the other managers"
}

// Health describes the state of a manager's copy. The copy is complete if Failure is nil and Gaps
// is empty.
type Health struct {
	// Failure is the reason why records cannot be written. It clears once the log has caught up.
	Failure error
	// Unwritten is the number of records that so far exist only in the raft log.
	Unwritten uint64
	Gaps      []Gap // in ascending order

	first, written uint64
}

// Missing returns the number of records in all gaps.
func (h Health) Missing() (n uint64) {
	for _, g := range h.Gaps {
		n += g.To - g.From + 1
	}
	return n
}

// WorstGap returns the oldest lost gap, or else the oldest gap. ok is false if there is no gap.
func (h Health) WorstGap() (g Gap, ok bool) {
	if len(h.Gaps) == 0 {
		return g, false
	}
	return h.Gaps[max(0, slices.IndexFunc(h.Gaps, func(g Gap) bool { return g.Lost }))], true
}

// Trouble describes what is wrong with the copy, for the status of another manager. It returns ""
// if the copy is complete.
func (h Health) Trouble() string {
	var parts []string
	if h.Failure != nil {
		parts = append(parts, "it cannot write its audit log: "+h.Failure.Error())
	}
	if g, ok := h.WorstGap(); ok {
		parts = append(parts, "its audit log lacks "+records(g.From, g.To)+g.outlook())
	}
	if n := len(h.Gaps); n > 1 {
		parts = append(parts, fmt.Sprintf("%d records are missing in %d ranges", h.Missing(), n))
	}
	return strings.ToValidUTF8(strings.Join(parts, "; "), "")
}

// heldMax bounds the result of Held.
const heldMax = 256

// Held returns the ranges of records that are on disk, in ascending order. It omits the ranges
// after the first 256.
func (h Health) Held() (spans []*api.AuditSpan) {
	from := h.first
	for _, g := range append(slices.Clip(h.Gaps), Gap{From: h.written + 1}) {
		if from < g.From && len(spans) < heldMax {
			spans = append(spans, &api.AuditSpan{From: from, To: g.From - 1})
		}
		from = g.To + 1
	}
	return spans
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
		chans.Notify(l.wake)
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
			g.Lost, g.Obstacle = l.health.Gaps[i].Lost, l.health.Gaps[i].Obstacle
		} else {
			chans.Notify(l.gapFound)
		}
		gaps = append(gaps, g)
	}
	for _, s := range l.segments {
		lacks(s.first - 1)
		next = max(next, s.good+1)
	}
	lacks(l.written.Size())
	l.health.Gaps, l.health.first, l.health.written = gaps, l.first, l.written.Size()
}

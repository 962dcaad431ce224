package liveness

import (
	"maps"
	"time"

	"warden"
)

// In an overloaded cluster, healthy nodes answer late. Replacing their tasks would add to the load
// and make more nodes late. A dead node never answers late, so late answers show that silence
// proves nothing at present. While many nodes give them, no further node counts as down.
const (
	// lateNodes is how many nodes must have answered late within warden.NodeDownAfter. A few
	// hostile nodes therefore cannot stop the clock.
	lateNodes = 50
	// overloadMax is the longest silence that an overload excuses.
	overloadMax = brakeTime
)

// lateAfter returns the silence after which a node has missed heartbeats. When the first of several
// nodes that were cut off together is down, the others have been silent for longer than this. t.mu
// is held.
func (t *Table) lateAfter() time.Duration { return min(t.downAfter, warden.NodeDownAfter) * 5 / 8 }

// noteAnswer counts a node's answer if it is late. before is the time of the node's previous answer
// in this term, or zero. t.mu is held.
func (t *Table) noteAnswer(nodeID string, before, seen time.Time) {
	switch {
	case seen.Sub(later(before, t.begun)) <= t.lateAfter():
	case before.IsZero():
		t.lateFirst[nodeID] = seen
	default:
		t.late[nodeID] = seen
	}
}

// excuseOverload postpones the deadlines that would pass before the next reports, if many nodes
// answer late. t.mu is held.
func (t *Table) excuseOverload(now time.Time) {
	isOld := func(_ string, seen time.Time) bool { return now.Sub(seen) > warden.NodeDownAfter }
	maps.DeleteFunc(t.late, isOld)
	maps.DeleteFunc(t.lateFirst, isOld)
	until := now.Add(warden.LeasePush + 2*warden.ReportPeriod)
	isExcused := func(id string, p patience, heard time.Time) bool {
		return p.due.Before(until) && until.Sub(heard) <= overloadMax && t.deadline(id, now).After(now)
	}
	// Late first answers only show that nodes queue for a session.
	if len(t.late)+len(t.lateFirst) >= lateNodes && isExcused(anyUnclaimed, t.unclaimed, t.begun) {
		t.unclaimed.due = until
	}
	if len(t.late) < lateNodes {
		return
	}
	for id, c := range t.claims {
		if isExcused(id, c.patience, c.Seen) {
			c.due = until
			t.claims[id] = c
		}
	}
}

// excuse returns the message for a silent node that may only be overloaded, or "".
func (t *Table) excuse() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.late) < lateNodes {
		return ""
	}
	return "silent, but keeps its tasks because many nodes answer late; check the load of the managers and of the network"
}

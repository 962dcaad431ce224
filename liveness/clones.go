package liveness

import (
	"maps"
	"time"

	"warden"
)

// takeover records that one session of a node has replaced another. If both sessions answer
// afterwards, two daemons have the node's key. An answer on only one session proves nothing,
// because a new leader may learn of a dead session after the live one.
type takeover struct {
	nodeID            string
	at                time.Time
	winner            string // session ID
	loserIP, winnerIP string
	outlived          bool // the losing session has answered since the takeover
}

// clone is a node whose key two daemons use, with their IP addresses.
type clone struct{ nodeID, ip, otherIP string }

// clones takes the IDs of the sessions that answered after they were replaced, and returns the
// nodes that are newly proved to be clones. It covers sessions at different managers. The
// dispatcher compares sessions at the same manager. The cost is linear in the number of takeovers
// within lostKept.
func (t *Table) clones(outlived []string, now time.Time) (found []clone) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.takeovers, func(_ string, o *takeover) bool { return now.Sub(o.at) > lostKept })
	for _, session := range outlived {
		if o := t.takeovers[session]; o != nil {
			o.outlived = true
		}
	}
	for _, o := range t.takeovers {
		if o.outlived && o.winner != "" && t.winnerLives(o) {
			found = append(found, clone{o.nodeID, o.loserIP, o.winnerIP})
			o.winner = "" // Report each takeover only once.
		}
	}
	return found
}

// winnerLives reports whether the winning session has answered after the takeover. A report may
// take warden.LeasePush to arrive, so an answer may be that much older than it seems. t.mu is held.
func (t *Table) winnerLives(o *takeover) bool {
	if next := t.takeovers[o.winner]; next != nil {
		return next.outlived
	}
	c := t.claims[o.nodeID]
	return c.session == o.winner && c.Seen.Sub(o.at) > warden.LeasePush
}

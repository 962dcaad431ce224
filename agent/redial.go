package agent

import (
	"math/rand/v2"
	"time"

	"warden"
)

const (
	// spreadMax limits api.WatchRequest.RedialSpreadNs.
	spreadMax = 6 * time.Second
	// A pause ends at most spreadEnd after the last heartbeat, which leaves the node time for a new
	// session before warden.NodeDownAfter.
	spreadEnd = warden.HeartbeatPeriod + spreadMax
)

// redial is what a heartbeat says about the next dial.
type redial struct {
	heard  time.Time
	spread time.Duration
}

// left returns how much of the spread the node can still afford. r may be nil.
func (r *redial) left(now time.Time) time.Duration {
	if r == nil {
		return 0
	}
	return min(r.spread, spreadMax, spreadEnd-now.Sub(r.heard))
}

// pause returns a random time to wait before the next dial.
func (r *redial) pause(now time.Time) time.Duration { return rand.N(max(1, r.left(now))) }

// backoff returns the first backoff for dials that fail. Two retries fit into the time that is
// left.
func (r *redial) backoff(now time.Time) time.Duration { return max(dialBackoffMin, r.left(now)/4) }

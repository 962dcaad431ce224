package agent

import (
	"math/rand/v2"
	"time"

	"warden"
)

const (
	// spreadMax limits api.WatchRequest.RedialSpreadNs.
	spreadMax = 6 * time.Second
	// spreadEnd is the time after the last heartbeat from which a node dials without a pause. It
	// leaves the node time for a new session before warden.NodeDownAfter.
	spreadEnd = warden.HeartbeatPeriod + spreadMax
)

// redial is what a heartbeat says about the next dial.
type redial struct {
	heard  time.Time
	spread time.Duration
}

// pause returns a random time to wait before the next dial. r may be nil.
func (r *redial) pause(now time.Time) time.Duration {
	if r == nil {
		return 0
	}
	return rand.N(max(1, min(r.spread, spreadMax, spreadEnd-now.Sub(r.heard))))
}

// backoff returns the first backoff for dials that fail. r may be nil.
func (r *redial) backoff() time.Duration {
	if r == nil {
		return dialBackoffMin
	}
	return min(max(dialBackoffMin, r.spread/4), dialBackoffMax)
}

package liveness

import (
	"context"
	"sync"
	"time"

	"warden"
)

// Lease tracks how up to date this manager's replica is. Raft's LastContact cannot tell, because
// heartbeats carry no commit index. The zero value describes a manager that has not heard from a
// leader yet. Safe for concurrent use.
type Lease struct {
	mu    sync.Mutex    // guards all below
	ready bool          // whether the replica has caught up with a leader since its start
	begun chan struct{} // closed when ready is set; created by Begun
	fresh time.Time     // the replica has all that the leader had committed at this time
}

// Renew records that this replica has applied everything that the leader had committed at t.
func (l *Lease) Renew(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.After(l.fresh) {
		l.fresh = t
	}
}

// Begin marks the manager as ready, and reports whether this is the first call.
func (l *Lease) Begin() (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, l.ready = !l.ready, true
	if first && l.begun != nil {
		close(l.begun)
	}
	return first
}

// Begun returns a channel that is closed when the manager is ready.
func (l *Lease) Begun() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.begun == nil {
		l.begun = make(chan struct{})
		if l.ready {
			close(l.begun)
		}
	}
	return l.begun
}

// Ready reports whether the replica has caught up with a leader since its start.
func (l *Lease) Ready() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ready
}

// Age returns the time since this replica was last known to be up to date.
func (l *Lease) Age(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return now.Sub(l.fresh)
}

// CaughtUpSince reports whether this replica has applied everything that the leader had committed
// at some moment after t. If so, a view taken afterwards includes every change that was committed
// before t.
func (l *Lease) CaughtUpSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ready && l.fresh.After(t)
}

// MayPush reports whether this manager may send to nodes, which requires that it has caught up with
// the leader within the last LeasePush.
func (l *Lease) MayPush() bool { return l.CaughtUpSince(time.Now().Add(-warden.LeasePush)) }

// Watch calls lost each time the lease has not been renewed for LeaseHold. The call is punctual
// even if a report hangs, because the leader waits only that long for this manager to close its
// sessions. Watch returns when ctx ends.
func (l *Lease) Watch(ctx context.Context, lost func()) {
	held := true
	for {
		left := warden.LeaseHold - l.Age(time.Now())
		if left < 0 && held && l.Ready() {
			lost()
		}
		// Without a lease no session is accepted, so it is enough to poll for the lease's return.
		if held = left >= 0; !held {
			left = warden.ReportPeriod
		}
		if !warden.Sleep(ctx, left+time.Millisecond) {
			return
		}
	}
}

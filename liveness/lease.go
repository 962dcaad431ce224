package liveness

import (
	"context"
	"sync"
	"time"

	"warden"
)

// Lease says how fresh this manager's replica is. LastContact of raft does not: heartbeats carry no commit index. Its zero value is that of
// a manager that has heard nothing yet. Safe for concurrent use.
type Lease struct {
	mu    sync.Mutex    // guards all below
	ready bool          // whether the replica has caught up with a leader since its start
	begun chan struct{} // closed when ready is set; nil until somebody asks for it
	fresh time.Time     // when the leader last told a commit index that this replica has applied by now
}

// Renew says that this replica has all that the leader had committed at t.
func (l *Lease) Renew(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.After(l.fresh) {
		l.fresh = t
	}
}

// Begin makes the manager ready. It reports whether it was not before.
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

// Age returns for how long this replica has not been known to be fresh.
func (l *Lease) Age(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return now.Sub(l.fresh)
}

// CaughtUpSince reports whether, at some moment after t, this replica came to have all that the leader had committed at that moment. What a
// view shows afterwards is at least as new as all that was committed before t.
func (l *Lease) CaughtUpSince(t time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ready && l.fresh.After(t)
}

// MayPush reports whether this manager may send to nodes: within LeasePush it had all that the leader had committed.
func (l *Lease) MayPush() bool { return l.CaughtUpSince(time.Now().Add(-warden.LeasePush)) }

// Watch calls lost whenever this manager has had no lease for LeaseHold, at that moment, however long a report is under way: whoever waits
// for it to be cut off waits no longer. It returns when ctx ends.
func (l *Lease) Watch(ctx context.Context, lost func()) {
	held := true
	for {
		left := warden.LeaseHold - l.Age(time.Now())
		if left < 0 && held && l.Ready() {
			lost()
		}
		if held = left >= 0; !held { // no session is let in; whether there is a lease again can wait
			left = warden.ReportPeriod
		}
		if !warden.Sleep(ctx, left+time.Millisecond) {
			return
		}
	}
}

package agent

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/executor"
	"warden/internal/chans"
	"warden/internal/running/lease"
)

// awaitsLease reports whether the task has yet to get its first lease. The caller holds Agent.mu.
func (t *task) awaitsLease() bool { return t.record.GetSpec().Lease() > 0 && t.lease == nil }

// adoptedLease returns the lease of a task that an earlier daemon has started, or nil.
func adoptedLease(t executor.Task) *lease.Lease {
	if l, able := t.(executor.Leaseholder); able {
		return l.Lease()
	}
	return nil
}

// leaseStream is a Watch stream that asks for renewals. While a task has a lease, each reply
// carries a nonce. The nonce is the time of its making, so the node needs no list of them.
type leaseStream struct {
	grpc.BidiStreamingServer[api.WatchRequest, api.WatchReply]
	a      *Agent
	opened lease.Time
	asked  atomic.Int64 // the newest nonce

	renewal atomic.Pointer[api.LeaseRenewal] // the newest one that renewOn has not taken
	news    chan struct{}                    // signals a renewal; capacity 1
}

func (a *Agent) askForLeases(stream grpc.BidiStreamingServer[api.WatchRequest, api.WatchReply]) *leaseStream {
	s := &leaseStream{BidiStreamingServer: stream, a: a, opened: lease.Now(), news: make(chan struct{}, 1)}
	go s.renewOn(stream.Context()) // ends with the stream
	return s
}

// Send adds a nonce to the reply, if a task needs one.
func (s *leaseStream) Send(reply *api.WatchReply) error {
	if s.a.hasLeases() {
		reply.LeaseNonce = int64(lease.Now())
		s.asked.Store(reply.LeaseNonce)
	}
	return s.BidiStreamingServer.Send(reply)
}

// take accepts a renewal, which may be nil, if this stream can have made its nonce. It does not
// block, so a slow disk delays no heartbeat.
func (s *leaseStream) take(r *api.LeaseRenewal) {
	made, newest := lease.Time(r.GetNonce()), lease.Time(s.asked.Load())
	if s.opened <= made && made <= newest {
		s.renewal.Store(r)
		chans.Notify(s.news)
	}
}

func (s *leaseStream) renewOn(ctx context.Context) {
	for {
		select {
		case <-s.news:
			s.a.renew(s.renewal.Swap(nil))
		case <-ctx.Done():
			return
		}
	}
}

func (a *Agent) hasLeases() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range a.tasks {
		if t.record.GetSpec().Lease() > 0 && !t.status.GetState().Ended() {
			return true
		}
	}
	return false
}

// renew extends the leases of the tasks that run, and of those that the renewal allows to start. A
// task that runs has never been without a lease, so no leader has replaced it. Any other task may
// have been replaced while this node was cut off.
func (a *Agent) renew(r *api.LeaseRenewal) {
	if r == nil {
		return
	}
	type extension struct {
		id     string
		lease  *lease.Lease
		length time.Duration
	}
	var all []extension
	made := lease.Time(r.GetNonce())
	a.mu.Lock()
	for id, t := range a.tasks {
		length := t.record.GetSpec().Lease()
		needsLease := length > 0 && !t.status.GetState().Ended()
		hasStarted := t.exec != nil
		isAllowed := hasStarted || slices.Contains(r.GetMayStart(), id)
		switch {
		case !needsLease || !isAllowed:
		case t.lease != nil:
			all = append(all, extension{id, t.lease, length})
		case !hasStarted:
			t.lease = lease.New(made.Add(length))
			a.wake()
		}
	}
	a.mu.Unlock()
	for _, e := range all {
		if err := e.lease.Extend(made.Add(e.length)); err != nil {
			a.cfg.Logger.Warn("could not extend the lease of a task", "task_id", e.id, "error", err)
		}
	}
}

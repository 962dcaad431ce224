package dispatcher

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// warnings are what a session warns of once.
type warnings struct{ skew, description, report bool }

// describe asks the node what it is.
func (s *session) describe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, warden.HeartbeatMissed)
	defer cancel()
	before := time.Now()
	reply, err := s.client.Describe(ctx, &api.DescribeRequest{TimeNs: before.UnixNano(), NeedsApproval: s.needsApproval()}, recvMax(describeMessageMax))
	if err != nil {
		return warden.Wrap("asking the node for its description", api.FromError(err))
	}
	description := reply.GetDescription()
	if description == nil {
		description = &api.NodeDescription{}
	}
	s.answered(before, reply.GetTimeNs(), description)
	return nil
}

// describeOn is the heartbeat of a node that is only to renew its leaf.
func (s *session) describeOn(ctx context.Context) error {
	tick := time.NewTicker(warden.HeartbeatPeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if err := s.describe(ctx); err != nil {
			return err
		}
	}
}

// answered notes an answer to the heartbeat that went out at asked; nil says that the description is as before.
func (s *session) answered(asked time.Time, nodeNs int64, description *api.NodeDescription) {
	now := time.Now()
	skew := time.Unix(0, nodeNs).Sub(asked.Add(now.Sub(asked) / 2))
	if description != nil {
		if err := checkDescription(description); err != nil {
			if !s.warned.description {
				s.d.cfg.Logger.Warn("ignored description of node", "node_id", s.peer.NodeID, "error", err)
				s.warned.description = true
			}
			description = nil
		}
	}
	if skew.Abs() > warden.SkewWarn && !s.warned.skew {
		s.d.cfg.Logger.Warn("node's clock is wrong", "node_id", s.peer.NodeID, "skew", skew)
		s.warned.skew = true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seen, s.skew, s.asked = now, skew, time.Time{}
	if description != nil {
		s.description, s.stored = description, false
	}
}

// checkRecord notes whether the node's record shows its description by now: then the leader is not told of it any more.
func (s *session) checkRecord() {
	node := s.d.cfg.Store.View().Node(s.peer.NodeID)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = node != nil && s.description != nil && node.Shows(s.description, s.peer.IP)
}

// claim returns the session as the leader is told of it; nil before the node's first answer, and where it can't take tasks.
func (s *session) claim() *api.SessionClaim {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen.IsZero() || s.peer.RenewOnly {
		return nil
	}
	c := &api.SessionClaim{NodeId: s.peer.NodeID, SessionId: s.id, Ip: s.peer.IP, SkewNs: int64(s.skew), RenewError: s.renewError}
	c.SeenNs = time.Now().Add(-time.Since(s.seen)).UnixNano() // by the clock of now, which the report is of: it may have been set since
	if !s.stored {
		c.Description = s.description
	}
	if c.Leaving = s.leaving; s.left {
		c.SeenNs = 0
	}
	return c
}

// beatGrid is what heartbeats fall on, so that those of many sessions wake the manager together: 1,000 spread evenly cost twice
// as much.
const beatGrid = 250 * time.Millisecond

// nextBeat returns how long to wait for the next heartbeat, HeartbeatPeriod or a bit less.
func nextBeat(now time.Time) time.Duration {
	return now.Add(warden.HeartbeatPeriod).Truncate(beatGrid).Sub(now)
}

// waits returns when the heartbeat went out that is not answered yet; zero where there is none.
func (s *session) waits() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked
}

// beat sends the heartbeat every HeartbeatPeriod, one at a time, and ends the session where one stays without an answer for
// HeartbeatMissed. It returns what ends it. Send waits for no honest node: what is not answered is one heartbeat, which the stream
// has room for. One that answers what it never reads fills that up in hours, and its session ends, too.
func (s *session) beat(stream grpc.BidiStreamingClient[api.WatchRequest, api.WatchReply]) (stop func()) {
	var timer *time.Timer
	var mu sync.Mutex // held over one heartbeat, so that stop waits for it
	stopped := false
	repeated := time.Now()
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(nextBeat(time.Now()), func() {
		mu.Lock()
		defer mu.Unlock()
		if stopped {
			return
		}
		now := time.Now()
		s.mu.Lock()
		waits := s.asked
		if waits.IsZero() {
			s.asked = now
		}
		s.mu.Unlock()
		switch {
		case waits.IsZero():
			late := time.AfterFunc(warden.HeartbeatMissed, func() {
				s.end(warden.Errorf(warden.CodeTimeout, "watching tasks", "the node did not accept a heartbeat for %s", warden.HeartbeatMissed))
			})
			err := stream.Send(&api.WatchRequest{TimeNs: now.UnixNano()})
			if late.Stop(); err != nil {
				return // Recv says why
			}
		case now.Sub(waits) >= warden.HeartbeatMissed:
			s.end(warden.Errorf(warden.CodeTimeout, "watching tasks", "the node did not answer for %s", warden.HeartbeatMissed))
			return
		}
		if now.Sub(repeated) >= warden.HeartbeatMissed {
			s.repeat()
			repeated = now
		}
		next := nextBeat(now)
		if !waits.IsZero() {
			next = min(next, waits.Add(warden.HeartbeatMissed).Sub(now))
		}
		timer.Reset(next)
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

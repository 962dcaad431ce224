package dispatcher

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/invisible"
)

// warnings records which warnings a session has logged, so that each is logged once.
type warnings struct{ skew, description, report bool }

// describe asks the node for its description.
func (s *session) describe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, warden.HeartbeatMissed)
	defer cancel()
	before := time.Now()
	reply, err := s.client.Describe(ctx, &api.DescribeRequest{TimeNs: before.UnixNano(), NeedsApproval: s.needsApproval()}, recvMax(describeMessageMax))
	if err != nil {
		return warden.Wrap("asking the node for its description", api.FromError(err))
	}
	description := cmp.Or(reply.GetDescription(), &api.NodeDescription{})
	s.answered(before, reply.GetTimeNs(), description)
	return nil
}

// describeOn calls describe periodically. It serves as the heartbeat of a session that only renews
// the leaf.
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

// answered records the node's answer to the heartbeat that was sent at the time asked. A nil
// description means that the description is unchanged.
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
		} else if name := invisible.Trim(description.Hostname); name != description.Hostname {
			// wardenctl trims names, so a command for this node would otherwise reach another one.
			description.Hostname = name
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
		if network := description.GetNetwork(); network != nil {
			network.Families = cutFamilies(network.Families)
		}
		s.description, s.volumes = s.claimsOnly(description, description.Volumes), description.Volumes
	} else if len(s.description.GetVolumes()) > 0 { // An operator may have confirmed a claim.
		description = s.claimsOnly(s.description, s.volumes)
		s.description = description
	}
	// If another node has this node's host name, the name may have become free.
	if description != nil || s.nameTaken {
		s.compareRecord()
	}
}

// checkRecord checks whether the node's record shows the current description. If so, claims stop
// carrying the description.
func (s *session) checkRecord() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compareRecord()
}

// compareRecord is like checkRecord, but the caller holds mu.
func (s *session) compareRecord() {
	v := s.d.cfg.Store.View()
	node := v.Node(s.peer.NodeID)
	s.stored = node != nil && s.description != nil && v.Described(node, s.description, s.peer.IP)
	s.doubted = node.GetStrays() == api.Strays_STRAYS_ON_NODE
	s.nameTaken = s.stored && node.GetHostname() != s.description.GetHostname()
}

// firstWithStrays is the apply version of release 0.6. An earlier worker runs no exclusive tasks,
// and never says that it has none left, so the exclusive services of its zone must not wait for
// that. The limit does not rise with warden.OldestVersion.
const firstWithStrays = 15

// claim returns the session's entry in the report to the leader. It returns nil before the node's
// first answer, and for a session that only renews the leaf.
func (s *session) claim() *api.SessionClaim {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.seen.IsZero() || s.peer.RenewOnly {
		return nil
	}
	c := &api.SessionClaim{NodeId: s.peer.NodeID, SessionId: s.id, Ip: s.peer.IP, SkewNs: int64(s.skew), RenewError: s.renewError, Identity: s.identity.Load()}
	// Convert through the monotonic clock, because the wall clock may have been set since s.seen,
	// and the report carries the current wall time.
	c.SeenNs = time.Now().Add(-time.Since(s.seen)).UnixNano()
	if !s.stored {
		c.Description = s.description
	}
	runsNoExclusiveTasks := s.description != nil && s.description.GetApplyVersion() < firstWithStrays
	c.NoStrays = s.doubted && (s.noStrays.Load() || runsNoExclusiveTasks)
	if c.Leaving = s.leaving; s.left {
		c.SeenNs = 0
	}
	return c
}

// beatGrid is the interval that heartbeats are aligned to, so that the heartbeats of many sessions
// wake the manager together. With 1,000 sessions, evenly spread heartbeats cost twice as much.
const beatGrid = 250 * time.Millisecond

// nextBeat returns how long to wait for the next heartbeat, the cluster's period or a bit less. A
// period above HeartbeatPeriod does not lengthen this wait, because a node closes a session that
// has no frequent heartbeats. Such a period only makes the leader wait longer for a silent node.
func (d *Dispatcher) nextBeat(now time.Time) time.Duration {
	return now.Add(min(d.cfg.Store.View().Cluster().Heartbeat(), warden.HeartbeatPeriod)).Truncate(beatGrid).Sub(now)
}

// redialSpread returns the time over which this manager's nodes should spread their next dials. It
// allows each node about the time that a manager needs to open a session.
func (d *Dispatcher) redialSpread() time.Duration {
	return d.perSession(1500 * time.Microsecond).Truncate(100 * time.Millisecond)
}

// waits returns when the unanswered heartbeat was sent, or the zero time if there is none.
func (s *session) waits() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked
}

// beat sends a heartbeat in each period until stop is called, with at most one heartbeat
// unanswered. It ends the session if the node does not answer for HeartbeatMissed. renew sends a
// renewal of leases on the same stream, and does not block.
//
// Send never blocks for an honest node, because the stream has room for one heartbeat. A node that
// answers without reading fills the stream within hours. Send then blocks, and a timer ends the
// session.
func (s *session) beat(stream grpc.BidiStreamingClient[api.WatchRequest, api.WatchReply]) (renew func(*api.LeaseRenewal), stop func()) {
	var timer *time.Timer
	var mu sync.Mutex // stop takes mu to wait for a heartbeat that is being sent
	stopped := false
	repeated := time.Now()
	late := time.AfterFunc(warden.HeartbeatMissed, func() {
		s.end(warden.Errorf(warden.CodeTimeout, "watching tasks", "the node did not accept a heartbeat for %s", warden.HeartbeatMissed))
	})
	late.Stop()
	send := func(req *api.WatchRequest) error { // The caller holds mu.
		late.Reset(warden.HeartbeatMissed)
		defer late.Stop()
		return stream.Send(req)
	}
	renew = func(r *api.LeaseRenewal) {
		go func() { // ends with the session at the latest
			mu.Lock()
			defer mu.Unlock()
			if !stopped {
				_ = send(&api.WatchRequest{Renewal: r}) // Recv reports the cause.
			}
		}()
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(s.d.nextBeat(time.Now()), func() {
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
			if send(&api.WatchRequest{TimeNs: now.UnixNano(), RedialSpreadNs: int64(s.d.redialSpread())}) != nil {
				return // Recv reports the cause.
			}
		case now.Sub(waits) >= warden.HeartbeatMissed:
			s.end(warden.Errorf(warden.CodeTimeout, "watching tasks", "the node did not answer for %s", warden.HeartbeatMissed))
			return
		}
		if now.Sub(repeated) >= warden.HeartbeatMissed {
			s.repeat()
			repeated = now
		}
		next := s.d.nextBeat(now)
		if !waits.IsZero() {
			next = min(next, waits.Add(warden.HeartbeatMissed).Sub(now))
		}
		timer.Reset(next)
	})
	return renew, func() {
		mu.Lock()
		defer mu.Unlock()
		stopped = true
		timer.Stop()
	}
}

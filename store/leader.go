package store

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/internal/chans"
)

// IsLeader reports whether this manager believes that it is the leader. VerifyLeader confirms the
// belief with a majority.
func (s *Store) IsLeader() bool { return s.raft.State() == raft.Leader }

// Leader returns the node ID of the leader, or "" if no leader is known.
func (s *Store) Leader() string {
	_, id := s.raft.LeaderWithID()
	return string(id)
}

// Term returns raft's current term.
func (s *Store) Term() uint64 { return s.raft.CurrentTerm() }

// LeaderChanges returns a channel that receives a signal when this manager gains or loses
// leadership, or learns of a new leader. Signals are coalesced. Each call returns a new channel,
// which is never closed.
func (s *Store) LeaderChanges() <-chan struct{} {
	ch := make(chan struct{}, 1)
	s.leaderMu.Lock()
	defer s.leaderMu.Unlock()
	s.leaderSubs = append(s.leaderSubs, ch)
	return ch
}

// MemberChanges returns a channel that receives a signal when this leader's Configuration has
// gained or lost another member. Signals are coalesced. All calls return the same channel, so it
// serves one receiver at a time.
func (s *Store) MemberChanges() <-chan struct{} { return s.members }

// WaitLeader blocks until this manager is the leader and has applied all earlier committed entries.
// It returns the error of ctx if ctx ends first, and CodeUnavailable after Close.
func (s *Store) WaitLeader(ctx context.Context) error {
	const op = "waiting to become the leader"
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		if s.IsLeader() && s.Barrier(ctx) == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.done:
			return closedError(op)
		case <-ctx.Done():
			return warden.Wrap(op, ctx.Err())
		}
	}
}

// observe registers an observer with raft. It returns a loop that forwards changes of leadership to
// the channels of LeaderChanges. Close ends the loop.
func (s *Store) observe() func() {
	seen := make(chan raft.Observation, 16)
	observer := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		case raft.PeerObservation:
			chans.Notify(s.members)
		}
		return false
	})
	s.raft.RegisterObserver(observer)
	return func() {
		defer s.raft.DeregisterObserver(observer)
		for {
			select {
			case <-s.done:
				return
			case <-seen:
			}
			s.counts.sawLeader(s.Leader())
			s.leaderMu.Lock()
			for _, ch := range s.leaderSubs {
				chans.Notify(ch)
			}
			s.leaderMu.Unlock()
		}
	}
}

// VerifyLeader blocks until a majority has accepted this manager as the leader in calls that
// started after VerifyLeader did (Raft paper, section 8). This proves that no manager led a newer
// term before the call. Concurrent calls share round trips, and no call waits for a disk.
// VerifyLeader returns CodeNotLeader, or CodeTimeout if ctx ends.
func (s *Store) VerifyLeader(ctx context.Context) error {
	const op = "verifying leadership"
	for since := s.witness.now(); ; {
		woken := s.witness.woken()
		if !s.IsLeader() {
			return s.notLeader(op)
		}
		if ok, err := s.followedSince(since); ok || err != nil {
			return warden.Wrap(op, err)
		}
		chans.Notify(s.beats)
		select {
		case <-woken:
		case <-time.After(beatMax): // count again: a silent manager may have lost its vote
		case <-s.done:
			return closedError(op)
		case <-ctx.Done():
			return warden.Errorf(warden.CodeTimeout, op, "waiting for a majority: %w", ctx.Err())
		}
	}
}

// beatLoop makes raft send heartbeats as soon as VerifyLeader asks for them. Otherwise VerifyLeader
// would have to wait for the next regular heartbeats.
func (s *Store) beatLoop() {
	for {
		select {
		case <-s.done:
			return
		case <-s.beats:
		}
		before := s.witness.now()
		// The timeout is needed because raft never answers a request that waits for a removed
		// manager.
		ctx, cancel := context.WithTimeout(context.Background(), beatMax)
		_ = s.ask(ctx, func() raft.Future { return s.raft.VerifyLeader() })
		cancel()
		s.witness.wake() // raft may have found that this manager is not the leader
		s.awaitFollowed(before, time.Millisecond)
	}
}

// awaitFollowed waits until followedSince confirms leadership, but no longer than limit. raft
// accepts older answers as proof and can therefore finish too early. Without this wait,
// VerifyLeader would immediately ask for more heartbeats.
func (s *Store) awaitFollowed(since uint64, limit time.Duration) {
	end := time.After(limit)
	for {
		woken := s.witness.woken()
		if ok, err := s.followedSince(since); ok || err != nil {
			return
		}
		select {
		case <-woken:
		case <-end:
			return
		case <-s.done:
			return
		}
	}
}

// Fresh blocks until this leader's View contains every write that any leader acknowledged before
// the call (Ongaro, "Consensus: Bridging Theory and Practice", section 6.4). It returns
// CodeNotLeader, or an error of Barrier or VerifyLeader.
func (s *Store) Fresh(ctx context.Context) error { return s.freshIn(ctx, s.Term()) }

func (s *Store) freshIn(ctx context.Context, term uint64) error {
	// A new leader may not yet have applied the entries that its predecessor committed.
	if s.ledTerm.Load() != term {
		if err := s.Barrier(ctx); err != nil {
			return err
		}
	}
	if err := s.VerifyLeader(ctx); err != nil {
		return err
	}
	if s.Term() != term {
		return warden.Errorf(warden.CodeNotLeader, "reading the state", "the leader changed meanwhile")
	}
	return nil
}

// proof records the term and the time at which this manager proposed a command that has since been
// committed and applied.
type proof struct {
	term uint64
	at   time.Time
}

// Draft returns a view from which the caller can plan a command. The view is known to be fresh once
// that command commits in this term, or once confirm returns nil. A caller that answers from the
// view without proposing a command must call confirm first.
//
// During a burst of writes, Draft defers the proof of leadership, which saves a round trip.
// Otherwise it proves leadership first, so that an isolated leader refuses the write instead of
// leaving its outcome unknown. Draft and confirm return the errors of Fresh.
func (s *Store) Draft(ctx context.Context) (v *View, confirm func() error, err error) {
	term := s.Term()
	if p := s.proved.Load(); p != nil && p.term == term && time.Since(p.at) < burstTime && s.IsLeader() {
		return s.View(), func() error { return s.freshIn(ctx, term) }, nil
	}
	if err := s.freshIn(ctx, term); err != nil {
		return nil, nil, err
	}
	return s.View(), func() error { return nil }, nil
}

// followedSince reports whether a majority has answered this manager as followers in the current
// term, in calls that started after witness.now returned since. It returns CodeNotLeader if a voter
// has reported a newer term.
func (s *Store) followedSince(since uint64) (bool, error) {
	term := s.Term()
	members, err := s.Configuration()
	if err != nil {
		return false, err
	}
	n := 0
	for _, m := range members {
		switch {
		case !m.Voter:
		case m.ID == s.cfg.NodeID || s.witness.followed(m.ID, term, since):
			n++
		case s.witness.term(m.ID) > term:
			return false, warden.Errorf(warden.CodeNotLeader, "asking the managers", "manager %s has a newer term", m.ID)
		}
	}
	return n > voters(members)/2, nil
}

// Barrier blocks until this manager has applied all entries that were committed before the call. It
// works only on the leader. A new leader must call it before it trusts its view.
func (s *Store) Barrier(ctx context.Context) error {
	term := s.Term()
	err := s.do(ctx, "applying the committed entries", func() raft.Future { return s.raft.Barrier(left(ctx)) })
	if err == nil && s.Term() == term {
		s.ledTerm.Store(term)
	}
	return err
}

// Follows reports whether this manager is a follower in the given term, and so neither the leader
// nor a candidate.
func (s *Store) Follows(term uint64) bool {
	return s.raft.State() == raft.Follower && s.raft.CurrentTerm() == term
}

package store

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"warden"
)

// IsLeader reports whether this manager leads, as far as it knows: see VerifyLeader.
func (s *Store) IsLeader() bool { return s.raft.State() == raft.Leader }

// Leader returns the node ID of the leader, or "" where none is known.
func (s *Store) Leader() string {
	_, id := s.raft.LeaderWithID()
	return string(id)
}

// Term returns raft's current term.
func (s *Store) Term() uint64 { return s.raft.CurrentTerm() }

// LeaderChanges returns a channel that gets a signal after this manager begins or ceases to lead, and after it learns of
// another leader. Signals coalesce; each call makes a channel of its own, which is never closed.
func (s *Store) LeaderChanges() <-chan struct{} {
	ch := make(chan struct{}, 1)
	s.leaderMu.Lock()
	defer s.leaderMu.Unlock()
	s.leaderSubs = append(s.leaderSubs, ch)
	return ch
}

// WaitLeader returns once this manager leads and has applied all that was committed before. Errors: those of ctx.
func (s *Store) WaitLeader(ctx context.Context) error {
	const op = "waiting to lead"
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		if s.IsLeader() && s.Barrier(ctx) == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.done:
			return warden.Errorf(warden.CodeUnavailable, op, "the store is closed")
		case <-ctx.Done():
			return warden.Wrap(op, ctx.Err())
		}
	}
}

// observe registers with raft and returns the loop that passes changes of leadership on. Close ends it.
func (s *Store) observe() func() {
	seen := make(chan raft.Observation, 16)
	observer := raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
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
				select {
				case ch <- struct{}{}:
				default:
				}
			}
			s.leaderMu.Unlock()
		}
	}
}

// VerifyLeader returns once a majority has answered this manager as its leader, on calls that it made after VerifyLeader began (Raft,
// section 8): nobody can have led in a newer term before. Calls that overlap share round trips, and none waits for a disk. Errors:
// CodeNotLeader; CodeTimeout where ctx ends.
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
		select {
		case s.beats <- struct{}{}:
		default: // there will be one
		}
		select {
		case <-woken:
		case <-time.After(beatMax): // whose vote was missing may be no voter any more
		case <-s.done:
			return warden.Errorf(warden.CodeUnavailable, op, "the store is closed")
		case <-ctx.Done():
			return warden.Errorf(warden.CodeTimeout, op, "waiting for a majority: %w", ctx.Err())
		}
	}
}

// beatLoop has raft make heartbeats at once, whenever VerifyLeader asks. Without it, it would be the next regular ones that prove it.
func (s *Store) beatLoop() {
	for {
		select {
		case <-s.done:
			return
		case <-s.beats:
		}
		before := s.witness.now()
		ctx, cancel := context.WithTimeout(context.Background(), beatMax) // raft forgets those that wait for a manager which is removed
		_ = s.ask(ctx, func() raft.Future { return s.raft.VerifyLeader() })
		cancel()
		s.witness.wake() // it may have found that it does not lead
		s.awaitFollowed(before, time.Millisecond)
	}
}

// awaitFollowed waits for a proof that raft did not wait for: it takes other answers for one, and would at once be asked again.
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

// Fresh returns once this leader's View has all that was acknowledged before the call, by whichever leader (Ongaro, Consensus: Bridging
// Theory and Practice, section 6.4). Errors: CodeNotLeader; those of Barrier and VerifyLeader.
func (s *Store) Fresh(ctx context.Context) error { return s.freshIn(ctx, s.Term()) }

func (s *Store) freshIn(ctx context.Context, term uint64) error {
	if s.ledTerm.Load() != term { // a new leader may not have what its predecessor committed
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

// proof has the term and the time at which this manager proposed a command. That command is committed and applied.
type proof struct {
	term uint64
	at   time.Time
}

// Draft returns a view to plan a command from. It is fresh once that command is committed in this term, or confirm has returned nil: whoever answers from it without
// a command calls confirm first. Within a burst of writes this saves a round trip. Otherwise the proof comes first, so that a leader that is cut off
// refuses the write, and does not leave its outcome unknown. Errors, also of confirm: those of Fresh.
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

// followedSince reports whether a majority has followed this manager in the present term since then, a moment of witness.now. Errors:
// CodeNotLeader where a voter has named a newer term.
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

// Barrier returns once all that was committed before is applied here. Leader only: a new one needs it before it trusts its view.
func (s *Store) Barrier(ctx context.Context) error {
	term := s.Term()
	err := s.do(ctx, "applying all that is committed", func() raft.Future { return s.raft.Barrier(left(ctx)) })
	if err == nil && s.Term() == term {
		s.ledTerm.Store(term)
	}
	return err
}

// Follows reports whether this manager is a follower in that term, and neither leads nor stands for election.
func (s *Store) Follows(term uint64) bool {
	return s.raft.State() == raft.Follower && s.raft.CurrentTerm() == term
}

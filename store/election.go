package store

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// hastenElections makes this follower start an election as soon as the heartbeat timeout has
// passed. On its own, raft checks for a silent leader only every one to two timeouts, and a
// follower that has not checked yet refuses to vote. Open starts the loop and Close ends it.
func (s *Store) hastenElections() {
	timeout := s.raft.ReloadableConfig().HeartbeatTimeout
	// The only manager of a cluster has no leader to wait for.
	if members, _ := s.Configuration(); len(members) == 1 && members[0].ID == s.cfg.NodeID {
		s.checkLeader()
	}
	for wait := timeout; s.sleep(wait); {
		heard := s.raft.LastContact()
		if wait = timeout - time.Since(heard); wait > 0 {
			continue
		}
		wait = timeout
		leader := s.Leader()
		if leader == "" || s.raft.State() != raft.Follower {
			continue
		}
		// Followers start their elections one after another, so that they do not split the vote.
		// Even the first follower waits briefly, because unread heartbeats may be queued if this
		// process was paused.
		members, _ := s.Configuration()
		before := slices.DeleteFunc(members, func(m Member) bool { return !m.Voter || m.ID == leader || m.ID >= s.cfg.NodeID })
		if s.sleep(time.Duration(1+len(before))*timeout/16) && s.raft.LastContact().Equal(heard) {
			s.checkLeader()
		}
	}
}

// checkLeader makes a follower check at once whether its leader has been silent for too long. raft
// runs that check whenever its timeout is shortened, so checkLeader raises the timeout and restores
// it.
func (s *Store) checkLeader() {
	usual := s.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(s.raft.ReloadConfig(longer), s.raft.ReloadConfig(usual)); err != nil {
		s.logger.Warn("could not start an election early", "error", err)
	}
}

// RequestPreVote implements raft.WithPreVote. It repeats a refused request once, after all
// followers have had time to notice the silent leader. The first candidate may be the only manager
// with the last entry, and without the retry raft would wait for another election timeout. The
// retry is safe because a pre-vote changes no state.
func (w *witness) RequestPreVote(id raft.ServerID, addr raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	err := w.Transport.RequestPreVote(id, addr, req, resp)
	r := w.raft.Load()
	if err != nil || resp.Granted || resp.Term > req.Term || r == nil {
		return err
	}
	time.Sleep(min(r.ReloadableConfig().HeartbeatTimeout, heartbeatDefault) / 4)
	if r.State() != raft.Candidate || r.CurrentTerm() >= req.Term {
		return nil
	}
	return w.Transport.RequestPreVote(id, addr, req, resp)
}

// sleep waits for d. It returns false if the store is closed first.
func (s *Store) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.done:
		return false
	}
}

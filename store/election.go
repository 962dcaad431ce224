package store

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// hastenElections has raft stand for election as soon as its own rule allows. raft looks for a silent leader only every one to two heartbeat timeouts, and a
// follower that has not looked yet refuses its vote. Started by Open, ended by Close.
func (s *Store) hastenElections() {
	timeout := s.raft.ReloadableConfig().HeartbeatTimeout
	if members, _ := s.Configuration(); len(members) == 1 && members[0].ID == s.cfg.NodeID { // it has nobody to hear from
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
		// Followers stand one after the other, so that they do not split the vote. The first waits, too: if this process stood still, heartbeats are yet to be read.
		members, _ := s.Configuration()
		before := slices.DeleteFunc(members, func(m Member) bool { return !m.Voter || m.ID == leader || m.ID >= s.cfg.NodeID })
		if s.sleep(time.Duration(1+len(before))*timeout/16) && s.raft.LastContact().Equal(heard) {
			s.checkLeader()
		}
	}
}

// checkLeader has a follower look at once whether its leader has been silent for too long. raft does that when its timeout gets shorter.
func (s *Store) checkLeader() {
	usual := s.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(s.raft.ReloadConfig(longer), s.raft.ReloadConfig(usual)); err != nil {
		s.logger.Warn("could not start an election early", "error", err)
	}
}

// RequestPreVote implements raft.WithPreVote. After a refusal it asks once more, when all followers have looked for their leader: the first to stand may be
// the only one with the last entry, and raft would wait for another election timeout. A pre-vote changes nothing.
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

// sleep reports false if the store is closed before d is over.
func (s *Store) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.done:
		return false
	}
}

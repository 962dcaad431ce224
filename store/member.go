package store

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"warden"
)

// Member is one manager in raft's configuration.
type Member struct {
	ID    string
	Voter bool
}

// Configuration returns the members of raft's newest configuration in raft's order, even if that
// configuration is not yet committed.
func (s *Store) Configuration() ([]Member, error) {
	f := s.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, s.raftError("reading raft's configuration", err)
	}
	var out []Member
	for _, srv := range f.Configuration().Servers {
		out = append(out, Member{ID: string(srv.ID), Voter: srv.Suffrage == raft.Voter})
	}
	return out, nil
}

func voters(members []Member) int {
	n := 0
	for _, m := range members {
		if m.Voter {
			n++
		}
	}
	return n
}

// AddNonvoter makes the node follow the log without a vote. It works only on the leader. If the
// node is already a member, nothing changes, and a voter keeps its vote.
func (s *Store) AddNonvoter(ctx context.Context, id string) error {
	return s.do(ctx, "adding manager "+id+" without a vote", func() raft.Future {
		return s.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), 0, left(ctx))
	})
}

// AddVoter gives the node a vote. It works only on the leader. Call AddNonvoter first and wait
// until the node has caught up.
func (s *Store) AddVoter(ctx context.Context, id string) error {
	return s.do(ctx, "giving manager "+id+" a vote", func() raft.Future {
		return s.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, left(ctx))
	})
}

// RemoveVote makes a voter follow the log without a vote. It works only on the leader.
//
// RemoveVote returns CodeClock if the clocks forbid commands. Without this check, a leader with a
// wrong clock could gain a majority by removing the vote of a manager whose clock differs.
func (s *Store) RemoveVote(ctx context.Context, id string) error {
	if _, err := s.stamp(ctx, nil); err != nil {
		return err
	}
	// raft v1.8 adopts a new configuration even if it fails to store the entry (raft.go,
	// appendConfigurationEntry). With a full disk, the barrier fails first.
	if err := s.Barrier(ctx); err != nil {
		return err
	}
	return s.do(ctx, "making manager "+id+" a non-voter", func() raft.Future { return s.raft.DemoteVoter(raft.ServerID(id), 0, left(ctx)) })
}

// RemoveServer takes the node out of raft's configuration. It works only on the leader. A leader
// that removes itself steps down.
func (s *Store) RemoveServer(ctx context.Context, id string) error {
	return s.do(ctx, "removing manager "+id+" from raft", func() raft.Future { return s.raft.RemoveServer(raft.ServerID(id), 0, left(ctx)) })
}

// TransferLeadership hands leadership to the other voter with the most complete log, and returns
// once this manager has stopped leading. It returns CodeNotLeader on a follower. It returns
// CodeUnavailable if no voter takes over, in which case this manager remains the leader.
func (s *Store) TransferLeadership(ctx context.Context) error {
	return s.transfer(ctx, func() raft.Future { return s.raft.LeadershipTransfer() })
}

// TransferLeadershipTo is like TransferLeadership, but hands leadership to the voter with the given
// ID.
func (s *Store) TransferLeadershipTo(ctx context.Context, id string) error {
	return s.transfer(ctx, func() raft.Future {
		return s.raft.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id))
	})
}

// Resign hands leadership over before a stop, if this manager leads other voters. It gives up after
// 2 s or when ctx ends, and logs that.
func (s *Store) Resign(ctx context.Context) {
	if members, err := s.Configuration(); err != nil || !s.IsLeader() || voters(members) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	if err := s.TransferLeadership(ctx); err != nil {
		s.logger.Warn("failed to hand leadership over before stopping", "error", err)
	}
}

// HandedOver returns the error of an operation that only another leader can finish, such as the
// removal of this manager. transfer is the result of handing leadership over. If that has worked,
// the error is CodeNotLeader, so that the caller repeats op on the next leader.
func HandedOver(op string, transfer error) error {
	if transfer != nil {
		return warden.Wrap(op, transfer)
	}
	return warden.Errorf(warden.CodeNotLeader, op, "this manager handed leadership over, and the next leader continues")
}

func (s *Store) transfer(ctx context.Context, f func() raft.Future) error {
	err := s.do(ctx, "handing leadership over", f)
	// raft has no error values for a failed transfer, so such failures arrive as CodeInternal.
	if warden.CodeOf(err) == warden.CodeInternal {
		return warden.Recode(warden.CodeUnavailable, "", err)
	}
	return err
}

// left returns the time until the deadline of ctx, or 0 (no limit) if there is no deadline. raft
// uses it as the timeout for queueing a request, so that raft does not start a request after the
// caller has given up.
func left(ctx context.Context) time.Duration {
	end, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return max(time.Until(end), time.Nanosecond)
}

func (s *Store) do(ctx context.Context, op string, f func() raft.Future) error {
	if !s.IsLeader() {
		return s.notLeader(op)
	}
	if err := s.ask(ctx, f); err != nil {
		return s.raftError(op, err)
	}
	return nil
}

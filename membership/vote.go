package membership

import (
	"context"
	"maps"
	"slices"
	"sync"

	"warden"
	"warden/api"
	"warden/store"
)

// votes records the managers that must not get a vote, because a call is removing them.
type votes struct {
	// mu guards withheld. It is held while a vote is given or removed, so that the two cannot
	// overlap.
	mu       sync.Mutex
	withheld map[string]context.Context // by node ID; an entry counts until its context ends
}

// WithholdVote makes sure that raft's majority does not depend on the manager id, which must not be
// this manager. Call it on the leader, after CanRemoveManager and before the command that demotes
// or evicts that manager. The command shuts the raft door to the node and makes the node delete its
// log, and the leader may fail before it has removed the node from raft.
//
// If the number of voters is even, the manager's vote raises the majority by one, so WithholdVote
// makes the manager a non-voter. If the number is odd, the majority is the same without the
// manager, and the manager keeps its vote to help commit the command. If the manager is a
// non-voter, it stays one until ctx ends. If the node is still a manager then, Run gives the vote
// back.
func (m *Members) WithholdVote(ctx context.Context, id string) error {
	m.votes.mu.Lock()
	defer m.votes.mu.Unlock()
	maps.DeleteFunc(m.votes.withheld, func(_ string, until context.Context) bool { return until.Err() != nil })
	m.votes.withheld[id] = ctx
	// A manager that was demoted or evicted a moment ago must not count as a voter.
	members, _, err := m.removeFormer(ctx)
	if err != nil {
		return err
	}
	voters := slices.DeleteFunc(members, func(member store.Member) bool { return !member.Voter })
	if len(voters)%2 == 1 || !slices.Contains(voters, store.Member{ID: id, Voter: true}) {
		return nil
	}
	if err := m.cfg.Store.RemoveVote(ctx, id); err != nil {
		return err
	}
	m.cfg.Logger.Info("made a manager a non-voter before its demotion or removal", "node_id", id)
	return nil
}

// giveVote makes a manager a voter, unless its vote is withheld or it has stopped being a manager.
func (m *Members) giveVote(ctx context.Context, id string) error {
	m.votes.mu.Lock()
	defer m.votes.mu.Unlock()
	if until := m.votes.withheld[id]; until != nil && until.Err() == nil {
		return nil
	}
	op := "making " + id + " a voter"
	// A call that gave up may have left its command in the log. Apply the log before checking the
	// role.
	if err := m.cfg.Store.Barrier(ctx); err != nil {
		return warden.Wrap(op, err)
	}
	if m.cfg.Store.View().Node(id).EffectiveRole() != api.Role_ROLE_MANAGER {
		return nil
	}
	if err := m.cfg.Store.AddVoter(ctx, id); err != nil {
		return warden.Wrap(op, err)
	}
	m.cfg.Logger.Info("made a manager a voter", "node_id", id)
	return nil
}

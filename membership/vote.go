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
	// mu guards withheld. It is held while a vote is given or taken, so that the two cannot
	// overlap.
	mu       sync.Mutex
	withheld map[string]context.Context // by node ID; an entry counts until its context ends
}

// WithholdVote takes the vote of another manager, and gives that manager no vote until ctx ends.
// If the node is still a manager then, Run gives the vote back. Call WithholdVote on the leader,
// after CanRemoveManager and before the command that demotes or evicts the manager.
//
// That order keeps the cluster able to elect a leader. The command shuts the raft door to the node,
// and makes the node delete its log. If the node still had a vote, and the leader failed before
// removing the node from raft, one of two managers would be left without a majority for good.
func (m *Members) WithholdVote(ctx context.Context, id string) error {
	m.votes.mu.Lock()
	defer m.votes.mu.Unlock()
	maps.DeleteFunc(m.votes.withheld, func(_ string, until context.Context) bool { return until.Err() != nil })
	m.votes.withheld[id] = ctx
	members, err := m.cfg.Store.Configuration()
	if err != nil || !slices.Contains(members, store.Member{ID: id, Voter: true}) {
		return err
	}
	if err := m.cfg.Store.RemoveVote(ctx, id); err != nil {
		return err
	}
	m.cfg.Logger.Info("took the vote of a manager that is about to be demoted or removed", "node_id", id)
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
	// The call that withheld the vote may have given up while its command was still in the log.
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

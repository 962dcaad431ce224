package manager

import (
	"context"
	"slices"

	"warden/api"
	"warden/policy"
	"warden/store"
)

// statesAtOnce is the number of nodes that one call of leaderStates asks the leader about.
const statesAtOnce = 500

// leaderStates returns the leader's knowledge of the nodes, for the views of zones.
func (m *Manager) leaderStates(ctx context.Context, ids []string) (states []*api.NodeState, err error) {
	if m.store.IsLeader() {
		return m.members.NodeStates(ids), nil
	}
	leader := m.control.As(store.System(policy.SystemViews.Name, m.cfg.NodeID))
	for some := range slices.Chunk(ids, statesAtOnce) {
		reply, err := leader.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_NODE, References: some, States: true})
		if err != nil {
			return nil, api.FromError(err)
		}
		states = append(states, reply.Nodes...)
	}
	return states, nil
}

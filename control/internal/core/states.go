package core

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/lookup"
	"warden/internal/clients/browse"
	"warden/store"
)

// CatchUp waits until this replica has applied every change that any leader acknowledged before the
// call.
func (s *Call) CatchUp(ctx context.Context) error {
	// Another manager asks the leader with List, whose reply has the index.
	index := func(ctx context.Context, s *Call, _ *api.ListRequest) (*api.ListReply, error) {
		v, err := s.Fresh(ctx)
		if err != nil {
			return nil, err
		}
		return &api.ListReply{Index: v.Index()}, nil
	}
	reply, err := Answer(ctx, s.As(s.Actor), api.Control_List_FullMethodName, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER}, index)
	if err != nil {
		return api.FromError(err)
	}
	ctx, cancel := context.WithTimeout(ctx, ForwardFor)
	defer cancel()
	return s.Store.WaitApplied(ctx, reply.Index)
}

// StatesAt asks the leader for the states of the nodes, in batches that fit into one reply.
func StatesAt(ctx context.Context, ids []string,
	leader func(context.Context, *api.ListRequest) (*api.ListReply, error)) (map[string]*api.NodeState, error) {
	var all []*api.NodeState
	for some := range slices.Chunk(ids, lookup.ReferencesMax) {
		reply, err := leader(ctx, &api.ListRequest{Kind: api.Kind_KIND_NODE, References: some, States: true})
		if err != nil {
			return nil, err
		}
		all = append(all, reply.Nodes...)
	}
	return browse.StatesByID(all), nil
}

// NodeStates asks the leader for the states of the nodes. If no leader answers, it returns this
// manager's own view together with the error.
func (s *Call) NodeStates(ctx context.Context, v *store.View) ([]*api.NodeState, error) {
	return s.StatesOf(ctx, NodeIDs(v.Nodes()))
}

func NodeIDs(nodes []*api.Node) []string {
	ids := make([]string, len(nodes))
	for i, n := range nodes {
		ids[i] = n.Id
	}
	return ids
}

// StatesOf is like NodeStates, for some of the nodes.
func (s *Call) StatesOf(ctx context.Context, ids []string) ([]*api.NodeState, error) {
	states, _, err := s.StatesAndIndex(ctx, ids)
	return states, err
}

// StatesAndIndex is like StatesOf, and also returns the index of the leader's state.
func (s *Call) StatesAndIndex(ctx context.Context, ids []string) (_ []*api.NodeState, index uint64, _ error) {
	local := s.Cluster.NodeStates(ids)
	if s.Store.IsLeader() {
		v, err := s.Fresh(ctx)
		if err != nil {
			return local, 0, err
		}
		return local, v.Index(), nil
	}
	// After a start, the replica is empty until a leader is elected, so there are no IDs to ask
	// for.
	if len(ids) == 0 && s.Store.Leader() == "" {
		return local, 0, warden.Errorf(warden.CodeNoLeader, "asking the leader", "the managers have no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	asked := ids
	if len(ids) == 0 {
		// Without an ID, StatesAt would not ask the leader for its index.
		asked = []string{s.NodeID}
	}
	// Try only once, because a status request should return quickly.
	known, err := StatesAt(ctx, asked, func(ctx context.Context, r *api.ListRequest) (*api.ListReply, error) {
		reply := new(api.ListReply)
		err := s.forward(ctx, api.Control_List_FullMethodName, warden.NewID(), r, reply)
		index = max(index, reply.Index)
		return reply, err
	})
	if err != nil {
		return local, 0, err
	}
	for i, id := range ids {
		if n := known[id]; n != nil {
			local[i] = n
		}
	}
	return local, index, nil
}

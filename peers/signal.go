package peers

import (
	"context"

	"warden"
	"warden/api"
)

// Signals sends signals to tasks. It reaches each node through the manager that has its session.
type Signals struct {
	Peers *Peers
	// Own makes the call on a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, req *api.SignalRequest) error
}

// Send has the node send a signal to one of its tasks. It returns CodeUnavailable if no reachable
// manager has the node's session, or an error of the node or of its manager.
//
// Send may reach the node through several managers. The program still
// gets one signal, because the node knows the request by its ID.
func (s *Signals) Send(ctx context.Context, nodeID string, req *api.SignalRequest) error {
	ctx, cancel := context.WithTimeout(ctx, execPatience)
	defer cancel()
	_, err := nodeCall[*api.SignalReply]{
		own: func(ctx context.Context) (*api.SignalReply, error) { return nil, s.Own(ctx, nodeID, req) },
		relay: func(ctx context.Context, client api.PeerClient) (*api.SignalReply, error) {
			return client.RelaySignal(ctx, req)
		},
	}.ask(ctx, s.Peers, "")
	return unreached(err)
}

// RelaySignal sends a signal to a task whose node has its session with this manager. The calling
// manager vouches for the operator, and its own ID is recorded in Actor.Via.
func (s *Server) RelaySignal(ctx context.Context, req *api.SignalRequest) (*api.SignalReply, error) {
	const op = "relaying a signal"
	id, err := s.caller(ctx)
	switch t := s.cfg.Store.View().Task(req.GetReference()); {
	case err != nil:
	case req.GetCaller() == nil:
		err = warden.Errorf(warden.CodeInvalid, op, "no caller named")
	// This replica may be behind, and the answer of the node's manager must count.
	case t == nil || s.cfg.Signal == nil:
		err = warden.Errorf(warden.CodeUnavailable, op, "this manager cannot reach the task")
	default:
		req.Caller.Via = id.NodeID
		err = s.cfg.Signal(ctx, t.GetNodeId(), req)
	}
	return &api.SignalReply{}, api.Error(err)
}

package peers

import (
	"context"

	"warden"
	"warden/api"
)

// Outputs collects the values that the tasks of makers have written. It reaches each node through
// the manager that has its session.
type Outputs struct {
	Peers *Peers
	// Own makes the call on a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, req *api.CollectRequest) (*api.CollectReply, error)
	// Claim works like Logs.Claim.
	Claim func(nodeID string) (manager string)
}

// Collect returns the values of a task, which the caller wipes. It returns CodeUnavailable if no
// reachable manager has the node's session, or an error of the node.
func (o *Outputs) Collect(ctx context.Context, nodeID string, req *api.CollectRequest) (*api.CollectReply, error) {
	ctx, cancel := context.WithTimeout(ctx, execPatience)
	defer cancel()
	return nodeCall[*api.CollectReply]{
		own: func(ctx context.Context) (*api.CollectReply, error) { return o.Own(ctx, nodeID, req) },
		relay: func(ctx context.Context, client api.PeerClient) (*api.CollectReply, error) {
			return client.RelayCollect(ctx, req)
		},
		discard: (*api.CollectReply).Wipe,
	}.ask(ctx, o.Peers, o.Claim(nodeID))
}

// RelayCollect returns the values of a task whose node has its session with this manager.
func (s *Server) RelayCollect(ctx context.Context, req *api.CollectRequest) (*api.CollectReply, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	t := s.cfg.Store.View().Task(req.GetTaskId())
	if t == nil || s.cfg.Collect == nil { // This replica may be behind.
		return nil, api.Error(warden.Errorf(warden.CodeUnavailable, "collecting values", "this manager cannot reach the task"))
	}
	reply, err := s.cfg.Collect(ctx, t.NodeId, req)
	return reply, api.Error(err)
}

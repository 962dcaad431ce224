package peers

import (
	"context"

	"warden/api"
)

// Samples asks nodes what their tasks use. The fields work like those of Images.
type Samples struct {
	Peers *Peers
	Own   func(ctx context.Context, nodeID string) (*api.NodeUsage, error)
	Claim func(nodeID string) (manager string)
}

// Usage returns the node's sample. Errors: as for Images.NodeImages.
func (s *Samples) Usage(ctx context.Context, nodeID string) (*api.NodeUsage, error) {
	return nodeCall[*api.NodeUsage]{
		own:   func(ctx context.Context) (*api.NodeUsage, error) { return s.Own(ctx, nodeID) },
		relay: relayUsage(nodeID),
	}.ask(ctx, s.Peers, s.Claim(nodeID))
}

func relayUsage(nodeID string) func(context.Context, api.PeerClient) (*api.NodeUsage, error) {
	return func(ctx context.Context, client api.PeerClient) (*api.NodeUsage, error) {
		return client.RelayUsage(ctx, &api.RelayUsageRequest{NodeId: nodeID})
	}
}

// RelayUsage asks a node what its tasks use.
func (s *Server) RelayUsage(ctx context.Context, req *api.RelayUsageRequest) (*api.NodeUsage, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	if s.cfg.Usage == nil {
		return s.UnimplementedPeerServer.RelayUsage(ctx, req)
	}
	reply, err := s.cfg.Usage(ctx, req.GetNodeId())
	return reply, api.Error(err)
}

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
func (s *Samples) Usage(ctx context.Context, nodeID string) (reply *api.NodeUsage, err error) {
	err = askHolders(ctx, s.Peers, s.Claim(nodeID), func() (err error) {
		reply, err = s.Own(ctx, nodeID)
		return err
	}, func(client api.PeerClient) (err error) {
		reply, err = client.RelayUsage(ctx, &api.RelayUsageRequest{NodeId: nodeID})
		return err
	})
	return reply, err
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

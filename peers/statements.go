package peers

import (
	"context"

	"warden/api"
)

// Statements asks guarded nodes for their signed statements. The fields work like those of Images.
type Statements struct {
	Peers *Peers
	Own   func(ctx context.Context, nodeID string, req *api.AttestRequest) (*api.SignedStatement, error)
	Claim func(nodeID string) (manager string)
}

// Attest returns the node's statement. Errors: as for Images.NodeImages.
func (s *Statements) Attest(ctx context.Context, nodeID string, req *api.AttestRequest) (*api.SignedStatement, error) {
	return nodeCall[*api.SignedStatement]{
		own: func(ctx context.Context) (*api.SignedStatement, error) { return s.Own(ctx, nodeID, req) },
		relay: func(ctx context.Context, client api.PeerClient) (*api.SignedStatement, error) {
			return client.RelayAttest(ctx, &api.RelayAttestRequest{NodeId: nodeID, Request: req})
		},
	}.ask(ctx, s.Peers, s.Claim(nodeID))
}

// RelayAttest asks a guarded node for its statement.
func (s *Server) RelayAttest(ctx context.Context, req *api.RelayAttestRequest) (*api.SignedStatement, error) {
	if _, err := s.caller(ctx); err != nil {
		return nil, api.Error(err)
	}
	reply, err := s.cfg.Attest(ctx, req.GetNodeId(), req.GetRequest())
	return reply, api.Error(err)
}

package peers

import (
	"context"

	"warden/api"
)

// Checks asks nodes to check their networks. It reaches each node through the manager that has its
// session.
type Checks struct {
	Peers *Peers
	// Own makes the call on a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
	// Claim works like Logs.Claim.
	Claim func(nodeID string) (manager string)
}

// CheckNetwork returns the problems that the node finds. It returns CodeUnavailable if no reachable
// manager has the node's session, or an error of the node.
func (c *Checks) CheckNetwork(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	return nodeCall[*api.CheckNetworkReply]{
		own: func(ctx context.Context) (*api.CheckNetworkReply, error) { return c.Own(ctx, nodeID, req) },
		relay: func(ctx context.Context, client api.PeerClient) (*api.CheckNetworkReply, error) {
			return client.RelayCheck(ctx, &api.RelayCheckRequest{NodeId: nodeID, Request: req})
		},
	}.ask(ctx, c.Peers, c.Claim(nodeID))
}

package peers

import (
	"context"

	"warden/api"
)

// Images asks nodes to list and remove images. It reaches each node through the manager that has
// its session.
type Images struct {
	Peers *Peers
	// Own makes the call on a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error)
	// Claim works like Logs.Claim.
	Claim func(nodeID string) (manager string)
}

// NodeImages sends req to the node and returns the node's answer. It returns CodeUnavailable if no
// reachable manager has the node's session, CodeUnsupported if the node or its manager does not
// support the call, or an error of the node.
func (i *Images) NodeImages(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error) {
	call := nodeCall[*api.ImagesReply]{
		own: func(ctx context.Context) (*api.ImagesReply, error) { return i.Own(ctx, nodeID, req) },
		relay: func(ctx context.Context, client api.PeerClient) (*api.ImagesReply, error) {
			return client.RelayImages(ctx, &api.RelayImagesRequest{NodeId: nodeID, Request: req})
		},
	}
	if req.GetPrune() {
		return call.askOnce(ctx, i.Peers, i.Claim(nodeID), nodeID)
	}
	return call.ask(ctx, i.Peers, i.Claim(nodeID))
}

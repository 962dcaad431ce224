package peers

import (
	"context"

	"warden/api"
)

// Images has nodes list and remove images. It reaches each node through the manager that has its session.
type Images struct {
	Peers *Peers
	Own   func(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error) // over a session with this manager
	Claim func(nodeID string) (manager string)                                                       // as Logs.Claim
}

// NodeImages returns the node's answer. Errors: CodeUnavailable if no reachable manager has the node's session; CodeUnsupported if it, or its manager, cannot
// do that; or an error of the node.
func (i *Images) NodeImages(ctx context.Context, nodeID string, req *api.ImagesRequest) (reply *api.ImagesReply, err error) {
	err = askHolders(ctx, i.Peers, i.Claim(nodeID), func(holder string) (err error) {
		if holder == i.Peers.self.NodeID {
			reply, err = i.Own(ctx, nodeID, req)
			return err
		}
		client, err := i.Peers.Client(holder)
		if err != nil {
			return err
		}
		reply, err = client.RelayImages(ctx, &api.RelayImagesRequest{NodeId: nodeID, Request: req})
		return api.FromError(err)
	})
	return reply, err
}

package peers

import (
	"context"

	"warden/api"
)

// Volumes asks nodes to delete volumes. It reaches each node through the manager that has its
// session.
type Volumes struct {
	Peers *Peers
	// Own makes the call on a node that has its session with this manager.
	Own func(ctx context.Context, nodeID, name string) error
	// Claim works like Logs.Claim.
	Claim func(nodeID string) (manager string)
}

// DeleteVolume waits until the node has deleted the volume, whose record must be marked as being
// removed. It returns CodeUnavailable if no reachable manager has the node's session,
// CodeUnsupported if the node's version has no volumes, or an error of the node.
func (v *Volumes) DeleteVolume(ctx context.Context, nodeID, name string) error {
	_, err := nodeCall[*api.DeleteVolumeReply]{
		own: func(ctx context.Context) (*api.DeleteVolumeReply, error) { return nil, v.Own(ctx, nodeID, name) },
		relay: func(ctx context.Context, client api.PeerClient) (*api.DeleteVolumeReply, error) {
			return client.RelayDelete(ctx, &api.RelayDeleteRequest{NodeId: nodeID, Name: name, Index: v.Peers.store.View().Index()})
		},
	}.askOnce(ctx, v.Peers, v.Claim(nodeID), nodeID)
	return err
}

package peers

import (
	"context"

	"warden/api"
)

// Volumes has nodes delete volumes. It reaches each node through the manager that has its session.
type Volumes struct {
	Peers *Peers
	Own   func(ctx context.Context, nodeID, name string) error // over a session with this manager
	Claim func(nodeID string) (manager string)                 // as Logs.Claim
}

// DeleteVolume returns when the node has deleted the volume, which the state says is being removed. Errors: CodeUnavailable if no reachable manager has
// the node's session; CodeUnsupported if its version has no volumes; or an error of the node.
func (v *Volumes) DeleteVolume(ctx context.Context, nodeID, name string) error {
	return askHolders(ctx, v.Peers, v.Claim(nodeID), func(holder string) error {
		if holder == v.Peers.self.NodeID {
			return v.Own(ctx, nodeID, name)
		}
		client, err := v.Peers.Client(holder)
		if err != nil {
			return err
		}
		_, err = client.RelayDelete(ctx, &api.RelayDeleteRequest{NodeId: nodeID, Name: name, Index: v.Peers.store.View().Index()})
		return api.FromError(err)
	})
}

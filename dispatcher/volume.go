package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// DeleteVolume asks the node to delete the volume, and waits until the node has done so. The
// volume's record must be marked as being removed, or belong to an unfinished move to that node.
//
// It returns CodeUnavailable if the node has no session with this manager, CodeUnsupported if the
// node's version has no volumes, CodeInUse if the volume is still in use on the node, or another
// error of the node.
func (d *Dispatcher) DeleteVolume(ctx context.Context, nodeID, name string) error {
	op := "deleting volume " + warden.Clip(name)
	volume := d.cfg.Store.View().Volume(nodeID, name)
	arriving := volume.GetHold().GetIncoming() && volume.Hold.Purpose == "move"
	if !volume.GetRemoving() && !arriving {
		return warden.Errorf(warden.CodeConflict, op, "it is not being removed")
	}
	s, err := d.serving(nodeID)
	if err != nil {
		return warden.Errorf(warden.CodeUnavailable, op, "node %s has no session with this manager", nodeID)
	}
	ctx, unbind := s.bind(ctx)
	defer unbind()
	_, err = s.client.DeleteVolume(ctx, &api.DeleteVolumeRequest{Name: name, Moved: arriving || volume.MovedTo != ""}, recvMax(ackMessageMax))
	if err != nil && s.ctx.Err() != nil {
		return warden.Errorf(warden.CodeUnavailable, op, "the session with node %s has ended", nodeID)
	}
	return warden.Wrap(op, api.FromError(err))
}

// claimsOnly returns d with only those of the named volumes that are valid claims and have no
// record. The node's record therefore does not change with each volume that a task creates.
func (s *session) claimsOnly(d *api.NodeDescription, named []*api.ClaimedVolume) *api.NodeDescription {
	if len(named) == 0 {
		return d
	}
	v := s.d.cfg.Store.View()
	zone := v.Node(s.peer.NodeID).GetZone()
	d = api.Shallow(d)
	d.Volumes = nil
	for _, c := range named {
		// The record of an incoming volume goes away again if the move or the restore fails.
		record := v.Volume(s.peer.NodeID, c.GetName())
		if len(d.Volumes) < api.ClaimedVolumesMax && c.ValidIn(zone) && (record == nil || record.Hold.GetIncoming()) {
			d.Volumes = append(d.Volumes, &api.ClaimedVolume{Name: c.GetName(), Zone: c.GetZone()})
		}
	}
	return d
}

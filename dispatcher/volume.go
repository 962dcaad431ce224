package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// DeleteVolume asks the node to delete the volume, and waits until the node has done so. The
// volume's record must be marked as being removed.
//
// It returns CodeUnavailable if the node has no session with this manager, CodeUnsupported if the
// node's version has no volumes, CodeInUse if the volume is still in use on the node, or another
// error of the node.
func (d *Dispatcher) DeleteVolume(ctx context.Context, nodeID, name string) error {
	op := "deleting volume " + warden.Clip(name)
	if !d.cfg.Store.View().Volume(nodeID, name).GetRemoving() {
		return warden.Errorf(warden.CodeConflict, op, "it is not being removed")
	}
	d.mu.Lock()
	s := d.sessions[nodeID]
	d.mu.Unlock()
	if s == nil || s.peer.RenewOnly {
		return warden.Errorf(warden.CodeUnavailable, op, "node %s has no session with this manager", nodeID)
	}
	ctx, cancel := context.WithCancel(s.link.with(ctx))
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	_, err := s.client.DeleteVolume(ctx, &api.DeleteVolumeRequest{Name: name}, recvMax(ackMessageMax))
	if err != nil && s.ctx.Err() != nil {
		return warden.Errorf(warden.CodeUnavailable, op, "the session with node %s has ended", nodeID)
	}
	return warden.Wrap(op, api.FromError(err))
}

package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// Limits on a node's list of its images.
const (
	imagesMax     = 10_000
	imageNamesMax = 100
	imageNameMax  = 4608 // in bytes; the name of an image from a file contains a path
)

// Images asks the node to list or remove images. It returns CodeUnavailable if the node has no
// session with this manager, CodeUnsupported if the node does not support the call, or another
// error of the node.
func (d *Dispatcher) Images(ctx context.Context, nodeID string, req *api.ImagesRequest) (*api.ImagesReply, error) {
	d.mu.Lock()
	s := d.sessions[nodeID]
	d.mu.Unlock()
	if s == nil || s.peer.RenewOnly {
		return nil, warden.Errorf(warden.CodeUnavailable, "", "it has no session with this manager")
	}
	ctx, cancel := context.WithTimeout(s.link.with(ctx), checkTime)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	reply, err := s.client.Images(ctx, req, recvMax(warden.MessageMax))
	if err != nil {
		if s.ctx.Err() != nil {
			return nil, warden.Errorf(warden.CodeUnavailable, "", "the session has ended")
		}
		return nil, api.FromError(err)
	}
	out := &api.ImagesReply{FreedBytes: max(0, reply.GetFreedBytes())}
	for _, i := range reply.GetImages()[:min(len(reply.GetImages()), imagesMax)] {
		one := &api.NodeImage{Id: warden.Cut(i.GetId(), imageNameMax), SizeBytes: max(0, i.GetSizeBytes()), UsedNs: i.GetUsedNs(), InUse: i.GetInUse()}
		for _, name := range i.GetNames()[:min(len(i.GetNames()), imageNamesMax)] {
			one.Names = append(one.Names, warden.Cut(name, imageNameMax))
		}
		out.Images = append(out.Images, one)
	}
	return out, nil
}

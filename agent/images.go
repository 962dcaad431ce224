package agent

import (
	"context"

	"warden"
	"warden/api"
	"warden/executor"
)

// Images lists the images of this node. With Prune set, it instead removes the images that no task
// uses and that the request does not ask to keep.
func (s *session) Images(ctx context.Context, req *api.ImagesRequest) (*api.ImagesReply, error) {
	images, able := s.a.cfg.Executor.(executor.Images)
	if !able {
		return nil, warden.Errorf(warden.CodeUnsupported, "", "this node runs only host programs and has no images")
	}
	reply := &api.ImagesReply{}
	found, err := []executor.Image(nil), error(nil)
	if req.GetPrune() {
		found, reply.FreedBytes, err = images.PruneImages(ctx, req.GetKeep())
		// While a disk is short, the leader asks every minute.
		if len(found) > 0 || reply.FreedBytes > 0 {
			s.a.cfg.Logger.Info("removed unused images", "manager_id", s.manager, "images", len(found), "bytes", reply.FreedBytes)
		}
	} else {
		found, err = images.ListImages(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, i := range found {
		one := &api.NodeImage{Id: i.ID, Names: i.Names, SizeBytes: i.Size, InUse: i.InUse}
		if !i.Used.IsZero() {
			one.UsedNs = i.Used.UnixNano()
		}
		reply.Images = append(reply.Images, one)
	}
	return reply, nil
}

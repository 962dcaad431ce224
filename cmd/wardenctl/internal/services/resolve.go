package services

import (
	"context"
	"fmt"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/taskspec"
)

// ResolveSoon is how long a registry may take before the user is told what the command waits for.
const ResolveSoon = 1500 * time.Millisecond

// imageResolver has a manager ask the registry for a digest. It keeps the reply, so that an update
// that is retried after a conflict neither waits nor warns a second time.
type imageResolver struct {
	c     *cli.Run
	d     *cli.Daemon
	reply *api.ResolveImageReply // without its warning; nil before the first call
}

// ResolveImage implements servicespec.ImageResolver. All calls must ask for the same image.
func (r *imageResolver) ResolveImage(ctx context.Context, req *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	if r.reply != nil {
		return r.reply, nil
	}
	image := req.GetImage()
	answered := r.c.NoteAfter(ResolveSoon,
		fmt.Sprintf("waiting for registry %s to tell the digest of image %s; with --no-resolve-image, it is not asked",
			taskspec.Registry(image), image))
	reply, err := r.d.Control.ResolveImage(ctx, req)
	answered()
	if cli.UnknownCall(err) {
		// An older manager does not have this call.
		reply, err = &api.ResolveImageReply{Image: image}, nil
	}
	if err != nil {
		return nil, err
	}
	r.reply = &api.ResolveImageReply{Image: reply.GetImage(), Platforms: reply.GetPlatforms()}
	return reply, nil
}

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden/api"
	"warden/taskspec"
)

// resolveSoon is how long a registry may take before the user is told what the command waits for.
const resolveSoon = 1500 * time.Millisecond

// imageResolver has a manager ask the registry for a digest. It keeps the reply, so that an update
// that is retried after a conflict neither waits nor warns a second time.
type imageResolver struct {
	c     *cli
	d     *daemon
	reply *api.ResolveImageReply // without its warning; nil before the first call
}

// ResolveImage implements servicespec.ImageResolver. All calls must ask for the same image.
func (r *imageResolver) ResolveImage(ctx context.Context, req *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	if r.reply != nil {
		return r.reply, nil
	}
	image := req.GetImage()
	answered := r.c.noteAfter(resolveSoon, fmt.Sprintf("waiting for registry %s to tell the digest of image %s; with --no-resolve-image, it is not asked", taskspec.Registry(image), image))
	reply, err := r.d.control.ResolveImage(ctx, req)
	answered()
	if st, _ := status.FromError(err); st.Code() == codes.Unimplemented && len(st.Details()) == 0 {
		// An older manager does not have this call.
		reply, err = &api.ResolveImageReply{Image: image}, nil
	}
	if err != nil {
		return nil, err
	}
	r.reply = &api.ResolveImageReply{Image: reply.GetImage(), Platforms: reply.GetPlatforms()}
	return reply, nil
}

// image shortens the name of an image as Docker does, unless --no-trunc was given: a tag says
// enough without its digest.
func (f *listFlags) image(name string) string {
	short, _, pinned := strings.Cut(name, "@")
	if f.noTrunc || !pinned || strings.LastIndexByte(short, ':') <= strings.LastIndexByte(short, '/') {
		return name
	}
	return short
}

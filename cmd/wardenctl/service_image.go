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

// pin gives the image of a service the digest of what its tag names at present, so that all nodes run the same, also later. As in Docker, a registry
// that does not tell keeps nobody from running the service: nodes may have the image.
func (u *serviceChange) pin(c *cli, ctx context.Context, d *daemon, t *api.TaskSpec) error {
	if u.platforms.GetImage() == t.GetImage() { // of a first try
		t.Platforms = u.platforms
	}
	if u.asIs || t.GetImage() == hostImage {
		return nil
	}
	answered := c.noteAfter(resolveSoon, fmt.Sprintf("waiting for registry %s to tell the digest of image %s; with --no-resolve-image, it is not asked", taskspec.Registry(t.GetImage()), t.GetImage()))
	reply, err := d.control.ResolveImage(ctx, &api.ResolveImageRequest{Image: t.GetImage(), Zone: t.GetZone()})
	answered()
	if st, _ := status.FromError(err); st.Code() == codes.Unimplemented && len(st.Details()) == 0 {
		return nil // an older manager
	}
	if err != nil {
		return err
	}
	if why := reply.GetWarning(); why != "" {
		c.warn("could not record the digest of image %s: %s. Each node gets the image by its name, so nodes may run different versions of it", t.GetImage(), why)
	}
	t.Image = reply.GetImage()
	if len(reply.GetPlatforms()) > 0 {
		t.Platforms = &api.ImagePlatforms{Image: t.Image, Names: reply.GetPlatforms()}
	}
	u.image, u.asIs, u.platforms = t.Image, true, t.Platforms // for a second try
	return nil
}

// image shortens the name of an image as Docker does, unless --no-trunc was given: a tag says enough without its digest.
func (f *listFlags) image(name string) string {
	short, _, pinned := strings.Cut(name, "@")
	if f.noTrunc || !pinned || strings.LastIndexByte(short, ':') <= strings.LastIndexByte(short, '/') {
		return name
	}
	return short
}

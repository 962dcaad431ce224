package deploy

import (
	"context"

	"warden"
	"warden/api"
	"warden/image"
	"warden/taskspec"
)

// Registries asks registries for digests directly, with the credentials of `docker login`.
type Registries struct{}

// ResolveImage implements servicespec.ImageResolver. It fails if the registry returns no digest,
// because an order needs a digest.
func (Registries) ResolveImage(ctx context.Context, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	if taskspec.IsFile(r.Image) {
		return &api.ResolveImageReply{Image: r.Image}, nil
	}
	pinned, platforms, err := image.ResolveAsUser(ctx, r.Image)
	if err != nil {
		// The error loses its own hint, which is meant for the operator of a node.
		return nil, warden.Hint(warden.Errorf(warden.CodeOf(err), "looking up the digest of image "+warden.Clip(r.Image), "%s", err.Error()),
			"for a guarded zone, wardenctl asks the registry from this machine: check the name, run `docker login`, or name the image as NAME@sha256:DIGEST")
	}
	return &api.ResolveImageReply{Image: pinned, Platforms: platforms}, nil
}

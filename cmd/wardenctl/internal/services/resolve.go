package services

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/secrets"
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
	if err != nil {
		return nil, err
	}
	r.reply = &api.ResolveImageReply{Image: reply.GetImage(), Platforms: reply.GetPlatforms()}
	return reply, nil
}

// checkLogin implements --with-registry-auth. It only checks for a stored login, because nodes use
// the cluster's login automatically.
func (u *serviceChange) checkLogin(c *cli.Run, ctx context.Context, d *cli.Daemon, t *api.TaskSpec) error {
	registry, zone := taskspec.Registry(t.GetImage()), cmp.Or(t.GetZone(), warden.DefaultZone)
	if !u.withLogin || registry == "" {
		return nil
	}
	switch logins, err := secrets.Logins(ctx, d, false); {
	case err != nil:
		return err
	case len(logins[registry]) == 0:
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "--with-registry-auth: there is no login for registry %s", registry),
			"log in first: `wardenctl registry login --username USER "+registry+"`")
	case api.LoginOfZone(logins[registry], zone) == nil:
		secrets.WarnOfNoLogin(c, registry, zone)
	}
	return nil
}

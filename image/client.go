package image

import (
	"context"
	"errors"
	"time"

	"warden"
	"warden/internal/backoff"
	"warden/internal/sensitive"
)

// resolvePatience is how long Resolve waits for a registry's limit to end. An operator waits too.
const resolvePatience = 2 * time.Second

// Client asks registries about images, and stores no image. It remembers the limits that registries
// have set. The zero value is ready, and safe for concurrent use.
type Client struct {
	Mirrors Mirrors

	pauses    backoff.Registries
	manifests kept
}

// Resolve is like Mirrors.Resolve, but does not ask a registry again while its limit lasts. Other
// failures cause no pause, because a service whose tag is not resolved stays without a digest.
func (c *Client) Resolve(ctx context.Context, ref string, login sensitive.Login) (pinned string, platforms []string, err error) {
	r, err := parse(ref)
	if err != nil || r.digest != "" {
		return ref, nil, err
	}
	if r.remote == nil {
		return "", nil, warden.Errorf(warden.CodeUnsupported, "looking for image "+short(ref), "each node has a file of its own")
	}
	err = c.Mirrors.ask(ctx, r, target{login: login}, func(g *source) error {
		var other error
		limited := c.pauses.Do(ctx, g.pull("", resolvePatience), func() (err error) {
			pinned, platforms, err = g.resolve(ctx, r)
			if f, ok := errors.AsType[*backoff.Failure](err); ok && f.Limit {
				return err
			}
			other = err
			return nil
		})
		if limited != nil {
			return limited
		}
		return other
	})
	return pinned, platforms, err
}

// ErrDownload is part of an error if a registry has sent an image's manifest, but the download of
// a layer or of the configuration could not begin.
var ErrDownload = errors.New("it has the image, but the download failed")

// Probe returns the error that a pull from the registry itself would meet, without downloading the
// layers. It finds out what a Docker Engine does not report: how long a limit lasts, and which host
// refuses a download. Repeated calls download an image's manifest once. Probe neither waits nor
// retries.
func (c *Client) Probe(ctx context.Context, ref string, login sensitive.Login) error {
	r, err := parse(ref)
	if err != nil || r.remote == nil {
		return err
	}
	server, err := endpoint(r.remote.Context().RegistryStr())
	if err != nil {
		return warden.Recode(warden.CodeInvalid, "", err)
	}
	return withSource(ctx, server, r, target{login: login, Once: true}, func(g *source) error {
		f, err := (&keeping{source: g, kept: &c.manifests, layers: job{Kind: touchJob}}).find(ctx)
		if err != nil {
			return err
		}
		for _, l := range f.layers {
			if _, err := g.collect(l.open(ctx)); err != nil {
				return err
			}
		}
		return nil
	})
}

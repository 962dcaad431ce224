package image

import (
	"context"

	"github.com/google/go-containerregistry/pkg/authn"

	"warden"
	"warden/internal/sensitive"
)

// Resolve pins a registry reference to the digest that its tag currently names, as in
// "nginx:1.27@sha256:…". With the pinned reference, every node gets the same image for its
// platform. Resolve also returns the platforms of a multi-platform image, or nil if they are
// unknown. It downloads only one manifest.
func Resolve(ctx context.Context, ref string, c sensitive.Login) (pinned string, platforms []string, err error) {
	return Mirrors(nil).Resolve(ctx, ref, c)
}

// ResolveAsUser is like Resolve, but uses the credentials that `docker login` has stored for the
// user of this process. It may run a credential helper that the user has configured.
func ResolveAsUser(ctx context.Context, ref string) (pinned string, platforms []string, err error) {
	r, err := parse(ref)
	if err != nil || r.digest != "" || r.remote == nil {
		return Resolve(ctx, ref, sensitive.Login{})
	}
	server, err := endpoint(r.remote.Context().RegistryStr())
	if err != nil {
		return "", nil, warden.Recode(warden.CodeInvalid, "", err)
	}
	auth, err := authn.Resolve(ctx, authn.DefaultKeychain, r.remote.Context())
	if err != nil {
		return "", nil, warden.Recode(warden.CodeInvalid, "reading the credentials of `docker login`", err)
	}
	return (&source{worker: newDirect(target{Server: server.Name(), Image: ref, auth: auth})}).resolve(ctx, r)
}

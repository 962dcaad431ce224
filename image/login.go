package image

import (
	"context"
	"errors"
	"net/http"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"warden"
	"warden/internal/sensitive"
)

// LogIn asks a registry, "docker.io" or "registry.example:5000", whether it takes the credentials. Errors: CodeDenied where it does not; others where it
// did not tell.
func LogIn(ctx context.Context, registry string, c sensitive.Login) error {
	var options []name.Option
	if isLoopback(registry) {
		options = append(options, name.Insecure) // HTTPS first, then plain HTTP
	}
	r, err := name.NewRegistry(registry, options...)
	if err != nil {
		return warden.Errorf(warden.CodeInvalid, "", "%q is not a registry", short(registry))
	}
	t, err := transport.NewWithContext(ctx, r, (*authenticator)(&c), transports, nil)
	if err != nil {
		return noLogin(ctx, registry, err)
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, r.Scheme()+"://"+r.RegistryStr()+"/v2/", nil)
	if err != nil {
		return err
	}
	a, err := (&http.Client{Transport: t}).Do(q)
	if err != nil {
		return noLogin(ctx, registry, err)
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		return wrongLogin(registry, refused(registry, a.StatusCode))
	}
	return nil
}

// noLogin returns why there was no login.
func noLogin(ctx context.Context, registry string, err error) error {
	why := explain(ctx, registry, err)
	if _, answered := errors.AsType[*transport.Error](err); !answered && warden.CodeOf(why) == warden.CodeDenied { // Warden refuses to ask, and a Docker Engine may not
		return warden.Recode(warden.CodeUnsupported, "", why)
	}
	return wrongLogin(registry, why)
}

// wrongLogin says what a refusal means where no image was asked for.
func wrongLogin(registry string, err error) error {
	if warden.CodeOf(err) != warden.CodeDenied {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "registry %s does not accept this user and password", registry),
		"check both; some registries want an access token in the place of the password")
}

package image

import (
	"context"
	"errors"
	"net/http"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"warden"
	"warden/internal/sensitive"
)

// LogIn checks whether a registry, such as "docker.io" or "registry.example:5000", accepts the
// credentials. Errors: CodeDenied if the registry refuses them; any other code means that the
// answer is unknown.
func LogIn(ctx context.Context, registry string, c sensitive.Login) error {
	return withWorker(ctx, target{Server: registry, login: c}, func(w worker) error {
		_, err := (&source{worker: w}).collect(w.do(ctx, job{Kind: loginJob}))
		return err
	})
}

// logIn is a worker's part of LogIn.
func logIn(ctx context.Context, registry string, c sensitive.Login) error {
	r, err := endpoint(registry)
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
		return wrongLogin(registry, refused(asking(registry), registry, a.StatusCode))
	}
	return nil
}

// noLogin converts the error of a failed login attempt into an error with a code.
func noLogin(ctx context.Context, registry string, err error) error {
	why := explain(ctx, registry, err)
	// If Warden itself refused to contact the server, the credentials are not known to be wrong. A
	// Docker Engine might still log in with them.
	if _, answered := errors.AsType[*transport.Error](err); !answered && warden.CodeOf(why) == warden.CodeDenied {
		return warden.Recode(warden.CodeUnsupported, "", why)
	}
	return wrongLogin(registry, why)
}

// wrongLogin rewords a registry's refusal for a login, in which no image was requested.
func wrongLogin(registry string, err error) error {
	if warden.CodeOf(err) != warden.CodeDenied {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "registry %s does not accept this user and password", registry),
		"check both; some registries want an access token in the place of the password")
}

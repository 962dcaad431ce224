package docker

import (
	"context"
	"strings"
	"time"

	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"warden"
	"warden/internal/cpulevel"
	"warden/internal/sensitive"
)

// A pull that fails with a transient error is retried with exponential backoff.
const (
	pullPause = 500 * time.Millisecond
	pullTries = 5
)

// image returns the image named ref, and pulls it if the engine does not have it. Errors:
// CodeInvalid if the image cannot be obtained; CodeUnavailable if its registry fails temporarily.
func (e *engine) image(ctx context.Context, ref string, login sensitive.Login) (image, error) {
	img, err := e.lookUp(ctx, ref)
	if warden.CodeOf(err) != warden.CodeNotFound {
		return img, err
	}
	for try, wait := 1, pullPause; ; try, wait = try+1, 2*wait {
		err := e.pull(ctx, ref, login)
		if err == nil {
			img, err = e.lookUp(ctx, ref)
			img.pulled = err == nil
			return img, err
		}
		if warden.CodeOf(err) != warden.CodeUnavailable || try == pullTries || !warden.Sleep(ctx, wait) {
			return image{}, err
		}
	}
}

// pull makes the engine download an image from its registry. The engine does not store the login.
// The errors are the same as for engine.image.
func (e *engine) pull(ctx context.Context, ref string, login sensitive.Login) error {
	op, answered := "pulling image "+ref, false
	auth, err := authOf(login)
	if err != nil {
		return warden.Wrap(op, err)
	}
	err = e.call(ctx, pullTime, op, func(ctx context.Context, cli *client.Client) error {
		err := pullAnyLevel(ctx, cli, ref, auth)
		answered = err != nil && said(err)
		return err
	})
	if !answered || ctx.Err() != nil {
		return err
	}
	why := registryError(err.Error())
	// Omit the registry's message, because some registries echo the credentials.
	if login.Password.Len() > 0 {
		return warden.Hint(warden.Errorf(why.code, "looking for the image", "the engine does not have it, and %s", why.text), why.hint)
	}
	return warden.Hint(warden.Errorf(why.code, "looking for the image", "the engine does not have it, and %s: %w", why.text, err), why.hint)
}

// pullAnyLevel pulls an image. If the engine finds none for its platform, pullAnyLevel asks for
// each level of amd64 that the processor supports, because some engines look only for the baseline.
func pullAnyLevel(ctx context.Context, cli *client.Client, ref, auth string) error {
	pull := func(platforms ...ocispec.Platform) error {
		r, err := cli.ImagePull(ctx, ref, client.ImagePullOptions{RegistryAuth: auth, Platforms: platforms})
		if err != nil {
			return err
		}
		return r.Wait(ctx)
	}
	unmatched := func(err error) bool { return err != nil && registryError(err.Error()).text == otherArchitectures }
	first := pull()
	for _, variant := range cpulevel.Variants() {
		if !unmatched(first) || variant == "v1" {
			break
		}
		if err := pull(ocispec.Platform{OS: "linux", Architecture: "amd64", Variant: variant}); !unmatched(err) {
			return err
		}
	}
	return first
}

// authOf encodes a login for the engine's API. It returns "" if there is no login.
func authOf(login sensitive.Login) (auth string, err error) {
	if login.Password.Len() == 0 {
		return "", nil
	}
	err = login.Password.Use(func(b []byte) (err error) {
		auth, err = authconfig.Encode(registry.AuthConfig{Username: login.User, Password: string(b)})
		return err
	})
	return auth, err
}

// refusalOf maps the engine's messages about a failed pull to an error code, a text and a hint.
type refusalOf struct {
	// words are lower-case substrings, any one of which identifies the failure. Each contains a
	// character that cannot occur in an image name.
	words      []string
	code       warden.Code
	text, hint string
}

const otherArchitectures = "its registry has the image for other architectures only"

// refusals is searched in order. The order matters because, for example, the message about a rate
// limit also mentions logging in.
var refusals = []refusalOf{
	{[]string{"verification failed for digest", "unexpected commit digest", "invalid tar header", "gzip: invalid", "don't match image configuration"}, warden.CodeCorrupt,
		"the data from its registry is damaged", "Warden tries again; if that does not help, push the image again"},
	{[]string{"proxy authentication required"}, warden.CodeInvalid, "the engine's proxy requires a login, or does not accept it", "check the user and the password in the engine's HTTPS_PROXY"},
	{[]string{`": forbidden`}, warden.CodeInvalid, "the engine's proxy forbids the connection", "allow the registry's hosts on the proxy, or add them to the engine's NO_PROXY"},
	{[]string{"proxyconnect tcp"}, warden.CodeUnavailable, "the engine's proxy cannot be reached", "Warden tries again; check the engine's HTTPS_PROXY"},
	{[]string{"toomanyrequests: ", "too many requests", " rate limit", "http 429", "status: 429"}, warden.CodeUnavailable, "its registry limits the number of pulls",
		"Warden tries again; you can also load the image on the node (docker load)"},
	{[]string{"internal server error", "service unavailable", "bad gateway", "gateway time", "http 50", "status: 50"}, warden.CodeUnavailable, "its registry has an internal error",
		"Warden tries again; check the registry"},
	{[]string{"no such host", "server misbehaving", "failure in name resolution"}, warden.CodeUnavailable, "the host name of its registry does not resolve",
		"check the part of the image's name before the first '/', and the node's DNS"},
	{[]string{"connection refused", "connection reset", "broken pipe", ": eof", "unexpected eof", "i/o timeout", "handshake timeout", "timed out", "timeout exceeded", "deadline exceeded",
		" canceled", "no route to host", "is unreachable", "closed network connection"},
		warden.CodeUnavailable, "its registry cannot be reached", "Warden tries again; check that the registry runs and that the node can reach it"},
	{[]string{"may require", "unauthorized: ", " unauthorized", "authentication required", "no basic auth", "access denied", "denied: ", " forbidden", "to an https server"}, warden.CodeInvalid,
		"its registry does not have the image or requires a login", "check the name; or log in, on a manager: `wardenctl registry login --username USER REGISTRY`"},
	{[]string{"manifest unknown", "name unknown", " not found", "does not exist"}, warden.CodeInvalid, "its registry does not have the image",
		"check the name and the tag; or load the image on the node (docker load)"},
	{[]string{"no matching manifest", "no match for platform", "cannot be used on this platform"}, warden.CodeInvalid, otherArchitectures, "build the image for this node's architecture"},
	{[]string{"x509: ", "http response to https client"}, warden.CodeInvalid, "the engine does not trust its registry",
		"install the registry's CA in /etc/docker/certs.d, or list the registry under insecure-registries"},
	{[]string{"no space left"}, warden.CodeUnavailable, "the node's disk is full", "free disk space on the node: see docker system df"},
}

// registryError classifies the engine's message about a failed pull. It does no I/O.
func registryError(text string) refusalOf {
	text = strings.ToLower(text)
	for _, r := range refusals {
		for _, word := range r.words {
			if strings.Contains(text, word) {
				return r
			}
		}
	}
	return refusalOf{code: warden.CodeInvalid, text: "it cannot be pulled", hint: "check the name; or load the image on the node (docker load, docker pull)"}
}

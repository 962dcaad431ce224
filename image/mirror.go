package image

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"

	"warden"
	"warden/internal/sensitive"
)

// mirrorPatience is how long a mirror may take to send a manifest before the next source is asked.
const mirrorPatience = 20 * time.Second

// Mirrors lists servers that are asked for an image before its registry, in their order. An entry
// is the URL of a mirror of Docker Hub, or REGISTRY=URL for another registry. A mirror never gets
// the registry's credentials.
type Mirrors []string

// Check returns an error with CodeInvalid if an entry is malformed.
func (m Mirrors) Check() error {
	for _, entry := range m {
		if _, _, err := parseMirror(entry); err != nil {
			return err
		}
	}
	return nil
}

// parseMirror returns the registry and the mirror that an entry of Mirrors names. Its errors do not
// repeat the entry, which may hold a password.
func parseMirror(entry string) (of, mirror name.Registry, err error) {
	bad := func(why, hint string) (name.Registry, name.Registry, error) {
		return name.Registry{}, name.Registry{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s", why), hint)
	}
	const form = "write https://HOST[:PORT] for a mirror of Docker Hub, or REGISTRY=https://HOST[:PORT]"
	host, address, named := strings.Cut(entry, "=")
	if !named || strings.Contains(host, "/") {
		host, address = name.DefaultRegistry, entry
	}
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Hostname() == "" || u.Scheme != "https" && u.Scheme != "http":
		return bad("the mirror is not a URL that begins with https://", form)
	case u.User != nil:
		return bad("the URL of mirror "+short(u.Host)+" has a user or a password, and Warden does not log in to mirrors", form)
	case strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return bad("the URL of mirror "+short(u.Host)+" has more than a host and a port", form)
	case u.Scheme == "http" && !isLoopback(u.Host):
		return bad("mirror "+short(u.Host)+" would use plain HTTP, which is for mirrors on this host", "give the mirror a certificate")
	}
	if of, err = endpoint(strings.ToLower(host)); err != nil || host == "" {
		return bad("the text before '=' is not the host of a registry", form)
	}
	if mirror, err = endpoint(u.Host); err != nil {
		return bad(short(u.Host)+" is not the host of a mirror", form)
	}
	return of, mirror, nil
}

// ask calls try with each mirror of the reference's registry and then with the registry, until a
// call succeeds. If all calls fail, the error has the code and the hint of the registry's error,
// and also says why each mirror failed. Only the worker for the registry gets the login of t.
func (m Mirrors) ask(ctx context.Context, r reference, t target, try func(*source) error) error {
	origin, err := endpoint(r.remote.Context().RegistryStr())
	if err != nil {
		return warden.Recode(warden.CodeInvalid, "", err)
	}
	var mirrors []name.Registry
	for _, entry := range m {
		if of, mirror, err := parseMirror(entry); err == nil && of.Name() == origin.Name() {
			mirrors = append(mirrors, mirror)
		}
	}
	var failures string
	for i, mirror := range mirrors {
		patience := mirrorPatience
		if end, ok := ctx.Deadline(); ok { // Leave an equal share of the time to each later source.
			patience = min(patience, time.Until(end)/time.Duration(len(mirrors)-i+1))
		}
		if err = withSource(ctx, mirror, r, target{Patience: patience, logger: t.logger}, try); err == nil || ctx.Err() != nil {
			return err
		}
		failures += fmt.Sprintf("; mirror %s failed too: %s", mirror.Name(), strings.Replace(err.Error(), asking(mirror.Name())+": ", "", 1))
	}
	err = withSource(ctx, origin, r, t, try)
	if err == nil || failures == "" || ctx.Err() != nil {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeOf(err), "", "%w%s", err, failures), warden.HintOf(err))
}

// Resolve is like the function Resolve, but asks the mirrors first.
func (m Mirrors) Resolve(ctx context.Context, ref string, c sensitive.Login) (pinned string, platforms []string, err error) {
	return (&Client{Mirrors: m}).Resolve(ctx, ref, c)
}

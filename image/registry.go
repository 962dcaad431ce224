package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"warden"
	"warden/internal/backoff"
	"warden/internal/sensitive"
)

// authenticator adapts a login to go-containerregistry.
type authenticator sensitive.Login

// Authorization implements authn.Authenticator.
func (c *authenticator) Authorization() (*authn.AuthConfig, error) {
	a := &authn.AuthConfig{Username: c.User}
	err := c.Password.Use(func(b []byte) error { a.Password = string(b); return nil })
	return a, err
}

// hubHost is where Docker Engines reach Docker Hub, and therefore the host that firewalls and
// proxies allow. The names of images keep name.DefaultRegistry.
const hubHost = "registry-1.docker.io"

// endpoint returns the server that answers for a registry's name.
func endpoint(host string) (name.Registry, error) {
	if isLoopback(host) {
		return name.NewRegistry(host, name.Insecure) // try HTTPS first, then plain HTTP
	}
	r, err := name.NewRegistry(host)
	if err == nil && r.Name() == name.DefaultRegistry {
		return name.NewRegistry(hubHost)
	}
	return r, err
}

// registry implements blobs for one repository of a registry or of its mirror.
type registry struct {
	repository name.Repository
	named      name.Reference // the tag or digest that the caller asks for
	auth       authn.Authenticator
	user       string // of the login, if there is one
	puller     *remote.Puller
	patience   time.Duration // a mirror's time for a manifest; 0 for the registry itself
}

// dial prepares the requests to server for the image that r names.
func dial(server name.Registry, r reference, c sensitive.Login) (*registry, error) {
	switch {
	case c.User == "" && c.Password.Len() == 0:
		return dialAs(server, r, authn.Anonymous)
	case c.User == "" || c.Password.Len() == 0:
		return nil, warden.Errorf(warden.CodeInvalid, "", "the credentials for registry %s lack the user or the password", server.Name())
	}
	g, err := dialAs(server, r, (*authenticator)(&c))
	g.user = c.User
	return g, err
}

// dialAs is like dial for credentials of any kind.
func dialAs(server name.Registry, r reference, auth authn.Authenticator) (g *registry, err error) {
	g = &registry{repository: server.Repo(r.remote.Context().RepositoryStr()), auth: auth}
	if g.named = g.repository.Tag(r.remote.Identifier()); r.digest != "" {
		g.named = g.repository.Digest(r.digest)
	}
	return g, g.open()
}

// open sets g.puller.
func (g *registry) open(options ...remote.Option) (err error) {
	options = append(options, remote.WithAuth(g.auth), remote.WithTransport(transports), remote.WithUserAgent(userAgent))
	g.puller, err = remote.NewPuller(append(options, remote.WithJobs(2*unpacking))...)
	return err
}

// pull describes a pull from this server. Nobody waits for a mirror, because another source
// follows.
func (g *registry) pull(image string, patience time.Duration) backoff.Pull {
	if g.patience != 0 {
		patience = 0
	}
	return backoff.Pull{Registry: g.repository.RegistryStr(), User: g.user, Image: image, Patience: patience}
}

const userAgent = "warden"

// request calls f within g.patience, and explains its error.
func (g *registry) request(ctx context.Context, f func(context.Context) error) error {
	limited := ctx
	if g.patience != 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, g.patience)
		defer cancel()
	}
	switch err := f(limited); {
	case err == nil:
		return nil
	case limited.Err() != nil && ctx.Err() == nil:
		return &backoff.Failure{Err: warden.Errorf(warden.CodeUnavailable, asking(g.repository.RegistryStr()), "it does not answer in time")}
	default:
		return explain(ctx, g.repository.RegistryStr(), err)
	}
}

// head returns the digest that g.named has at the registry, without downloading the manifest. It
// returns "" and no error if only a GET request can tell, because not all registries answer HEAD.
func (g *registry) head(ctx context.Context) (digest string, err error) {
	err = g.request(ctx, func(ctx context.Context) error {
		d, err := g.puller.Head(ctx, g.named)
		if err == nil {
			digest = d.Digest.String()
			return nil
		}
		if t, ok := errors.AsType[*transport.Error](err); ok {
			busy := t.StatusCode >= 500 && t.StatusCode != http.StatusNotImplemented
			if busy || t.Request == nil || t.Request.Method != http.MethodHead {
				return err
			}
		} else if _, unanswered := errors.AsType[*url.Error](err); unanswered {
			return err
		}
		return nil
	})
	return digest, err
}

// top returns the manifest or index that ref names, and its digest.
func (g *registry) top(ctx context.Context, ref name.Reference) ([]byte, v1.Hash, error) {
	var d *remote.Descriptor
	err := g.request(ctx, func(ctx context.Context) (err error) {
		d, err = g.puller.Get(ctx, ref)
		return err
	})
	if err != nil {
		return nil, v1.Hash{}, err
	}
	if len(d.Manifest) > manifestMax {
		return nil, v1.Hash{}, warden.Errorf(warden.CodeTooLarge, "", "its manifest has more than %d bytes", manifestMax)
	}
	// A web server in the place of a mirror may answer every path with a page. Its digest must not
	// end up in a service.
	if !json.Valid(d.Manifest) {
		return nil, v1.Hash{}, senseless(asking(g.repository.RegistryStr()), g.repository.RegistryStr())
	}
	return d.Manifest, d.Digest, nil
}

func (g *registry) blob(ctx context.Context, digest v1.Hash) (io.ReadCloser, error) {
	l, err := g.puller.Layer(context.WithValue(ctx, originKey{}, &origin{g, digest}), g.repository.Digest(digest.String()))
	if err != nil {
		return nil, explain(ctx, g.repository.RegistryStr(), err)
	}
	r, err := l.Compressed()
	if err != nil {
		return nil, explainDownload(ctx, g.repository.RegistryStr(), err)
	}
	return &answer{r, ctx, g.repository.RegistryStr()}, nil
}

// answer reads a blob from a registry, and adds codes and explanations to read errors.
type answer struct {
	io.ReadCloser
	ctx  context.Context
	host string
}

func (a *answer) Read(b []byte) (int, error) {
	n, err := a.ReadCloser.Read(b)
	switch {
	case err == nil || errors.Is(err, io.EOF):
	case isNetwork(err) || a.ctx.Err() != nil:
		err = explain(a.ctx, a.host, err)
	default: // any other error comes from the library's digest check
		err = warden.Errorf(warden.CodeCorrupt, "", "what registry %s sent has another digest", a.host)
	}
	return n, err
}

func isNetwork(err error) bool {
	_, op := errors.AsType[*net.OpError](err)
	_, cut := errors.AsType[*brokenOff](err)
	_, limited := errors.AsType[*limit](err)
	return op || cut || limited || errors.Is(err, io.ErrUnexpectedEOF)
}

// plainHTTP is the error for a request that was not sent because it would have used plain HTTP.
type plainHTTP struct{ host string }

func (p *plainHTTP) Error() string {
	return fmt.Sprintf("%s wants plain HTTP, which is for registries on this host", short(p.host))
}

// transports is the HTTP transport for all requests to registries.
var transports = &carrier{inner: &http.Transport{
	Proxy:                  http.ProxyFromEnvironment,
	OnProxyConnectResponse: checkTunnel,
	DialContext:            (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
	ForceAttemptHTTP2:      true,
	MaxIdleConnsPerHost:    2 * unpacking,
	IdleConnTimeout:        10 * time.Second,
	TLSHandshakeTimeout:    10 * time.Second,
	ResponseHeaderTimeout:  time.Minute,
	DisableCompression:     true, // digests cover the bytes as they are stored
}, patience: time.Minute, pause: 500 * time.Millisecond}

// carrier is an http.RoundTripper that allows plain HTTP only to loopback addresses, resumes
// interrupted downloads, and turns a request to slow down into a limit.
type carrier struct {
	inner    http.RoundTripper
	patience time.Duration // how long a response body may stall
	pause    time.Duration // delay before the first retry; doubles with each retry
}

func (c *carrier) RoundTrip(q *http.Request) (*http.Response, error) {
	// A remote host must not be able to redirect a request to plain HTTP on this host.
	lured := q.Response != nil && !isLoopback(q.Response.Request.URL.Host)
	if q.URL.Scheme != "https" && (lured || !isLoopback(q.URL.Host)) {
		return nil, &plainHTTP{q.URL.Host}
	}
	ctx, cancel := context.WithCancel(q.Context())
	a, err := c.inner.RoundTrip(q.WithContext(ctx))
	if err != nil {
		cancel()
		return nil, err
	}
	if l := limitOf(a); l != nil {
		a.Body.Close()
		cancel()
		return nil, l
	}
	b := &body{carrier: c, ctx: q.Context(), request: q, origin: originOf(q), now: a.Body, cancel: cancel}
	// A request with a range belongs to a body that resumes the download itself.
	if q.Method == http.MethodGet && a.StatusCode == http.StatusOK && q.Header.Get("Range") == "" {
		b.size = a.ContentLength
	}
	a.Body = b
	a.Request = q
	return a, nil
}

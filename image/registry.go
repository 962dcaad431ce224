package image

import (
	"cmp"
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

// registry speaks HTTP with one repository of a registry or of its mirror. Only a worker uses it.
type registry struct {
	repository name.Repository
	named      name.Reference // the tag or digest that the caller asks for
	auth       authn.Authenticator
	puller     *remote.Puller
	patience   time.Duration // see target.Patience
}

// dial prepares the requests for the image of a target.
func dial(t target) (*registry, error) {
	r, err := parse(t.Image)
	if err != nil {
		return nil, err
	}
	server, err := endpoint(t.Server)
	if err != nil {
		return nil, err
	}
	g := &registry{auth: cmp.Or(t.auth, authn.Anonymous), patience: t.Patience}
	if g.repository, g.named = r.at(server); t.login.User != "" {
		g.auth = (*authenticator)(&t.login)
	}
	options := []remote.Option{remote.WithAuth(g.auth), remote.WithTransport(transports), remote.WithUserAgent(userAgent)}
	if t.Once {
		options = append(options, remote.WithRetryBackoff(remote.Backoff{Steps: 1}))
	}
	g.puller, err = remote.NewPuller(append(options, remote.WithJobs(2*unpacking))...)
	return g, err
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

// top returns the manifest or index that ref names.
func (g *registry) top(ctx context.Context, ref name.Reference) (*remote.Descriptor, error) {
	var d *remote.Descriptor
	err := g.request(ctx, func(ctx context.Context) (err error) {
		d, err = g.puller.Get(ctx, ref)
		return err
	})
	if err != nil {
		return nil, err
	}
	if len(d.Manifest) > manifestMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "its manifest has more than %d bytes", manifestMax)
	}
	// A web server in the place of a mirror may answer every path with a page. Its digest must not
	// end up in a service.
	if !json.Valid(d.Manifest) {
		return nil, senseless(asking(g.repository.RegistryStr()), g.repository.RegistryStr())
	}
	return d, nil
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

// connectTime is how long the lookup of a host and the connection to it may take together.
const connectTime = 30 * time.Second

// connect opens the connections of transports. A download process replaces it at its start.
var connect = (&net.Dialer{Timeout: connectTime}).DialContext

// transports is the HTTP transport for all requests to registries.
var transports = &carrier{inner: &http.Transport{
	Proxy:                  http.ProxyFromEnvironment,
	OnProxyConnectResponse: checkTunnel,
	DialContext:            func(ctx context.Context, network, to string) (net.Conn, error) { return connect(ctx, network, to) },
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

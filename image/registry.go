package image

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"warden"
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
	puller     *remote.Puller
	patience   time.Duration // the limit for a request for a manifest; 0 means no limit
}

// dial prepares the requests to server for the image that r names.
func dial(server name.Registry, r reference, c sensitive.Login) (*registry, error) {
	switch {
	case c.User == "" && c.Password.Len() == 0:
		return dialAs(server, r, authn.Anonymous)
	case c.User == "" || c.Password.Len() == 0:
		return nil, warden.Errorf(warden.CodeInvalid, "", "the credentials for registry %s lack the user or the password", server.Name())
	}
	return dialAs(server, r, (*authenticator)(&c))
}

// dialAs is like dial for credentials of any kind.
func dialAs(server name.Registry, r reference, auth authn.Authenticator) (g *registry, err error) {
	g = &registry{repository: server.Repo(r.remote.Context().RepositoryStr()), auth: auth}
	if g.named = g.repository.Tag(r.remote.Identifier()); r.digest != "" {
		g.named = g.repository.Digest(r.digest)
	}
	g.puller, err = remote.NewPuller(remote.WithAuth(g.auth), remote.WithTransport(transports), remote.WithUserAgent(userAgent), remote.WithJobs(2*unpacking))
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
		return warden.Errorf(warden.CodeUnavailable, asking(g.repository.RegistryStr()), "it does not answer in time")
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
			busy := t.StatusCode == http.StatusTooManyRequests || t.StatusCode >= 500 && t.StatusCode != http.StatusNotImplemented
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
		return nil, v1.Hash{}, senseless(g.repository.RegistryStr())
	}
	return d.Manifest, d.Digest, nil
}

func (g *registry) manifest(ctx context.Context, digest v1.Hash) ([]byte, error) {
	raw, _, err := g.top(ctx, g.repository.Digest(digest.String()))
	return raw, err
}

func (g *registry) blob(ctx context.Context, digest v1.Hash) (io.ReadCloser, error) {
	l, err := g.puller.Layer(context.WithValue(ctx, originKey{}, &origin{g, digest}), g.repository.Digest(digest.String()))
	if err != nil {
		return nil, explain(ctx, g.repository.RegistryStr(), err)
	}
	r, err := l.Compressed()
	if err != nil {
		return nil, explain(ctx, g.repository.RegistryStr(), err)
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
	return op || cut || errors.Is(err, io.ErrUnexpectedEOF)
}

// refusals maps the error codes of registries to HTTP statuses. Warden's errors use nothing else
// from a registry's answer, because the answer may echo the request and its credentials.
var refusals = map[transport.ErrorCode]int{
	transport.UnauthorizedErrorCode:    http.StatusUnauthorized,
	transport.DeniedErrorCode:          http.StatusForbidden,
	transport.ManifestUnknownErrorCode: http.StatusNotFound,
	transport.NameUnknownErrorCode:     http.StatusNotFound,
	transport.BlobUnknownErrorCode:     http.StatusNotFound,
	transport.TooManyRequestsErrorCode: http.StatusTooManyRequests,
	transport.UnavailableErrorCode:     http.StatusServiceUnavailable,
}

// privateAddress matches the errors with which the library refuses to log in at, or follow a
// redirect to, a private address other than the registry's own. These errors have no type, so their
// text is matched.
var privateAddress = regexp.MustCompile(`private(/| or )link-local`)

// explain converts the error of a registry request into an error with a code. The result contains
// no text from the registry, and no URL, because a URL may carry credentials.
func explain(ctx context.Context, host string, err error) error {
	if _, known := errors.AsType[*warden.Error](err); known {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	op := asking(host)
	if why := explainProxy(op, err); why != nil {
		return why
	}
	if t, ok := errors.AsType[*transport.Error](err); ok {
		status := t.StatusCode
		for _, d := range t.Errors {
			if s, known := refusals[d.Code]; known {
				status = s
			}
		}
		return refused(host, status)
	}
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return warden.Hint(warden.Errorf(warden.CodeUnauthentic, op, "this node does not trust it: %w", cert.Err),
			"add the registry's CA to the node's trust store (Debian: /usr/local/share/ca-certificates, then update-ca-certificates), and restart Warden")
	}
	if plain, ok := errors.AsType[*plainHTTP](err); ok {
		// The library tries HTTPS before plain HTTP. If both attempts failed, the HTTPS error comes
		// first in err, and is the one to report.
		if u, ok := errors.AsType[*url.Error](err); !ok || errors.Is(u.Err, plain) {
			return warden.Hint(warden.Errorf(warden.CodeDenied, op, "%w", plain), "give the registry a certificate")
		}
	}
	if strings.Contains(err.Error(), "does not match requested digest") {
		return warden.Errorf(warden.CodeCorrupt, op, "the manifest that it sent has another digest")
	}
	if privateAddress.MatchString(err.Error()) {
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "it refers to another server by a private IP address, which Warden does not follow"),
			"have the registry name its login server and its storage by their host names")
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "%w", &plainHTTP{host}), "give the registry a certificate")
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "its host name does not resolve: %s", dns.Err), "check the part of the image's name before the first '/', and the node's DNS")
	}
	if n, ok := errors.AsType[*net.OpError](err); ok {
		return warden.Errorf(warden.CodeUnavailable, op, "it cannot be reached: %w", n)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return warden.Errorf(warden.CodeUnavailable, op, "it closed the connection")
	}
	if cut, ok := errors.AsType[*brokenOff](err); ok {
		return warden.Errorf(warden.CodeUnavailable, op, "%w", cut)
	}
	if u, ok := errors.AsType[*url.Error](err); ok && u.Timeout() {
		return warden.Errorf(warden.CodeUnavailable, op, "it does not answer in time")
	}
	return senseless(host)
}

func asking(host string) string { return "asking registry " + host }

func senseless(host string) error {
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, asking(host), "its answer makes no sense"), "check that a registry answers at "+host)
}

func refused(host string, status int) error {
	op := asking(host)
	switch {
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "it does not have the image, or wants other credentials"), "check the name of the image; or log in, on a manager: `wardenctl registry login --username USER "+host+"`")
	case status == http.StatusNotFound:
		return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "it does not have the image"), "check the name and the tag")
	case status == http.StatusTooManyRequests:
		return warden.Errorf(warden.CodeUnavailable, op, "it limits the number of pulls")
	case status >= 500:
		return warden.Errorf(warden.CodeUnavailable, op, "it has an internal error (HTTP status %d)", status)
	}
	return warden.Errorf(warden.CodeUnavailable, op, "it answers with HTTP status %d", status)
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

// carrier is an http.RoundTripper that allows plain HTTP only to loopback addresses, and resumes
// interrupted downloads.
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
	b := &body{carrier: c, ctx: q.Context(), request: q, origin: originOf(q), now: a.Body, cancel: cancel}
	// A request with a range belongs to a body that resumes the download itself.
	if q.Method == http.MethodGet && a.StatusCode == http.StatusOK && q.Header.Get("Range") == "" {
		b.size = a.ContentLength
	}
	a.Body = b
	a.Request = q
	return a, nil
}

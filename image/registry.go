package image

import (
	"context"
	"crypto/tls"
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

// registry implements blobs for one repository of a registry.
type registry struct {
	repository name.Repository
	puller     *remote.Puller
}

func dial(r reference, c sensitive.Login) (*registry, error) {
	auth := authn.Anonymous
	if c.User != "" || c.Password.Len() > 0 {
		if auth = (*authenticator)(&c); c.User == "" || c.Password.Len() == 0 {
			return nil, warden.Errorf(warden.CodeInvalid, "", "the credentials for registry %s lack the user or the password", r.remote.Context().RegistryStr())
		}
	}
	p, err := remote.NewPuller(remote.WithAuth(auth), remote.WithTransport(transports), remote.WithUserAgent("warden"), remote.WithJobs(2*unpacking))
	return &registry{r.remote.Context(), p}, err
}

// top returns the manifest or index that the reference names, and its digest.
func (g *registry) top(ctx context.Context, r reference) ([]byte, v1.Hash, error) {
	d, err := g.puller.Get(ctx, r.remote)
	if err != nil {
		return nil, v1.Hash{}, explain(ctx, g.repository.RegistryStr(), err)
	}
	if len(d.Manifest) > manifestMax {
		return nil, v1.Hash{}, warden.Errorf(warden.CodeTooLarge, "", "its manifest has more than %d bytes", manifestMax)
	}
	return d.Manifest, d.Digest, nil
}

func (g *registry) manifest(ctx context.Context, digest v1.Hash) ([]byte, error) {
	r, err := parse(g.repository.Name() + "@" + digest.String())
	if err != nil {
		return nil, err
	}
	raw, _, err := g.top(ctx, r)
	return raw, err
}

func (g *registry) blob(ctx context.Context, digest v1.Hash) (io.ReadCloser, error) {
	l, err := g.puller.Layer(ctx, g.repository.Digest(digest.String()))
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
	op := "asking registry " + host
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
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "its answer makes no sense"), "check that a registry answers at "+host)
}

func refused(host string, status int) error {
	op := "asking registry " + host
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
	Proxy:                 http.ProxyFromEnvironment,
	DialContext:           (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
	ForceAttemptHTTP2:     true,
	MaxIdleConnsPerHost:   2 * unpacking,
	IdleConnTimeout:       10 * time.Second,
	TLSHandshakeTimeout:   10 * time.Second,
	ResponseHeaderTimeout: time.Minute,
	DisableCompression:    true, // digests cover the bytes as they are stored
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
	b := &body{carrier: c, request: q, now: a.Body, cancel: cancel}
	if q.Method == http.MethodGet && a.StatusCode == http.StatusOK {
		b.size = a.ContentLength
	}
	a.Body = b
	a.Request = q
	return a, nil
}

// A download is resumed at most tries times. The count is reset once the download has advanced by
// the number of bytes in further.
const (
	tries   = 5
	further = 1 << 20
)

// brokenOff is the error for an interrupted download that could not be resumed.
type brokenOff struct{ cause error }

func (b *brokenOff) Error() string { return "the download broke off: " + b.cause.Error() }

var errStalled = errors.New("nothing came for a minute")

// body is a response body that resumes an interrupted download with a range request. The code that
// reads it must check the digest.
type body struct {
	*carrier
	request *http.Request
	now     io.ReadCloser
	cancel  context.CancelFunc // cancels the request that the field now reads from
	// offset and total size; size <= 0 if the download cannot be resumed
	at, size int64
	mark     int64 // the offset at which failures was last reset
	failures int
}

func (b *body) Read(p []byte) (int, error) {
	for {
		n, err := b.next(p)
		if b.at += int64(n); n > 0 {
			return n, nil // the next call will get any error again
		}
		if err == nil || b.at >= b.size || b.request.Context().Err() != nil {
			return 0, err
		}
		if b.at-b.mark >= further {
			b.failures, b.mark = 0, b.at
		}
		for err != nil {
			if b.failures++; b.failures > tries || !warden.Sleep(b.request.Context(), b.pause<<(b.failures-1)) {
				return 0, &brokenOff{err}
			}
			err = b.again()
		}
	}
}

// next reads from the current response. It fails if no data arrives within b.patience.
func (b *body) next(p []byte) (int, error) {
	stalled := time.AfterFunc(b.patience, func() { b.cancel() })
	n, err := b.now.Read(p)
	if !stalled.Stop() && err != nil {
		err = errStalled
	}
	return n, err
}

// again requests the rest of the body, starting at b.at.
func (b *body) again() error {
	b.Close()
	ctx, cancel := context.WithCancel(b.request.Context())
	q := b.request.Clone(ctx)
	q.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", b.at, b.size-1))
	a, err := b.inner.RoundTrip(q)
	if err != nil {
		cancel()
		return err
	}
	b.now, b.cancel = a.Body, cancel
	switch {
	case a.StatusCode == http.StatusPartialContent && strings.HasPrefix(a.Header.Get("Content-Range"), fmt.Sprintf("bytes %d-", b.at)):
		return nil
	case a.StatusCode != http.StatusOK:
		return fmt.Errorf("it answers with HTTP status %d", a.StatusCode)
	}
	// The server ignored the range and sends the whole body, so skip the bytes already read.
	skip := make([]byte, 64<<10)
	for left := b.at; left > 0; {
		n, err := b.next(skip[:min(left, int64(len(skip)))])
		if left -= int64(n); err != nil && left > 0 {
			return err
		}
	}
	return nil
}

func (b *body) Close() error {
	err := b.now.Close()
	b.cancel()
	return err
}

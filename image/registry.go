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

// authenticator is a login as the library takes it.
type authenticator sensitive.Login

// Authorization makes it an authn.Authenticator.
func (c *authenticator) Authorization() (*authn.AuthConfig, error) {
	a := &authn.AuthConfig{Username: c.User}
	err := c.Password.Use(func(b []byte) error { a.Password = string(b); return nil })
	return a, err
}

// registry is one repository of a registry, as blobs.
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

// top returns what the reference names, and its digest.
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

// answer is a blob whose errors say what they mean.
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
	default: // the library compares digests
		err = warden.Errorf(warden.CodeCorrupt, "", "what registry %s sent has another digest", a.host)
	}
	return n, err
}

func isNetwork(err error) bool {
	_, op := errors.AsType[*net.OpError](err)
	_, cut := errors.AsType[*brokenOff](err)
	return op || cut || errors.Is(err, io.ErrUnexpectedEOF)
}

// refusals are the words of registries for why they do not give something. Nothing else of their answers is in an error: it may repeat
// what it was sent.
var refusals = map[transport.ErrorCode]int{
	transport.UnauthorizedErrorCode:    http.StatusUnauthorized,
	transport.DeniedErrorCode:          http.StatusForbidden,
	transport.ManifestUnknownErrorCode: http.StatusNotFound,
	transport.NameUnknownErrorCode:     http.StatusNotFound,
	transport.BlobUnknownErrorCode:     http.StatusNotFound,
	transport.TooManyRequestsErrorCode: http.StatusTooManyRequests,
	transport.UnavailableErrorCode:     http.StatusServiceUnavailable,
}

// privateAddress finds the library's refusals to log in at, or to be redirected to, a private address other than the registry's own. They have no type.
var privateAddress = regexp.MustCompile(`private(/| or )link-local`)

// explain returns why a registry did not give what it was asked for, without anything that the registry wrote or an address that may log in.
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
		// The library tried HTTPS before, and its error comes first.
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

// plainHTTP is why no request was sent.
type plainHTTP struct{ host string }

func (p *plainHTTP) Error() string {
	return fmt.Sprintf("%s wants plain HTTP, which is for registries on this host", short(p.host))
}

// transports carries all requests to registries.
var transports = &carrier{inner: &http.Transport{
	Proxy:                 http.ProxyFromEnvironment,
	DialContext:           (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
	ForceAttemptHTTP2:     true,
	MaxIdleConnsPerHost:   2 * unpacking,
	IdleConnTimeout:       10 * time.Second,
	TLSHandshakeTimeout:   10 * time.Second,
	ResponseHeaderTimeout: time.Minute,
	DisableCompression:    true, // digests are of the bytes as they are stored
}, patience: time.Minute, pause: 500 * time.Millisecond}

// carrier sends nothing over plain HTTP but to this host, and goes on with an answer that breaks off.
type carrier struct {
	inner    http.RoundTripper
	patience time.Duration // how long an answer may stall
	pause    time.Duration // before it is asked for again; doubles
}

func (c *carrier) RoundTrip(q *http.Request) (*http.Response, error) {
	lured := q.Response != nil && !isLoopback(q.Response.Request.URL.Host) // another host redirects it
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

// An answer may break off so often before as many further bytes have come.
const (
	tries   = 5
	further = 1 << 20
)

// brokenOff is why an answer has no end.
type brokenOff struct{ cause error }

func (b *brokenOff) Error() string { return "the download broke off: " + b.cause.Error() }

var errStalled = errors.New("nothing came for a minute")

// body is an answer that is asked for again from where it broke off. Whoever reads it checks its digest.
type body struct {
	*carrier
	request  *http.Request
	now      io.ReadCloser
	cancel   context.CancelFunc // ends the request that now belongs to
	at, size int64              // size is 0 or less where there is no more to ask for
	mark     int64              // where it was when failures were none
	failures int
}

func (b *body) Read(p []byte) (int, error) {
	for {
		n, err := b.next(p)
		if b.at += int64(n); n > 0 {
			return n, nil // an error comes again with the next call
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

// next reads what comes, or gives up after some patience.
func (b *body) next(p []byte) (int, error) {
	stalled := time.AfterFunc(b.patience, func() { b.cancel() })
	n, err := b.now.Read(p)
	if !stalled.Stop() && err != nil {
		err = errStalled
	}
	return n, err
}

// again asks for the rest.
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
	skip := make([]byte, 64<<10) // it begins anew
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

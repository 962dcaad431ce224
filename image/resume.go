package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"warden"
	"warden/internal/backoff"
)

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
	ctx     context.Context // of the first request
	request *http.Request   // the last request after all redirects, which may have a signed URL
	origin  *origin         // nil unless the body is a blob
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
		if err == nil || b.at >= b.size || b.ctx.Err() != nil {
			return 0, err
		}
		if b.at-b.mark >= further {
			b.failures, b.mark = 0, b.at
		}
		for err != nil {
			pause := b.pause << b.failures
			if l, ok := errors.AsType[*limit](err); ok {
				// A short wait is cheaper than a new download.
				if pause = max(pause, l.after); pause > backoff.Patience || b.failures >= tries {
					return 0, err
				}
			}
			if b.failures++; b.failures > tries || !warden.Sleep(b.ctx, pause) {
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
	ctx, cancel := context.WithCancel(b.ctx)
	q := b.request.Clone(ctx)
	q.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", b.at, b.size-1))
	a, err := b.inner.RoundTrip(q)
	if err == nil {
		if l := limitOf(a); l != nil {
			a.Body.Close()
			err = &url.Error{Op: q.Method, URL: "//" + q.URL.Host, Err: l}
		}
	}
	// The signed URL or the token of the request may have expired. Only the registry has new ones.
	if err == nil && b.origin != nil && a.StatusCode != http.StatusOK && a.StatusCode != http.StatusPartialContent {
		a.Body.Close()
		if a, err = b.origin.askAgain(ctx, q.Header.Get("Range")); err == nil && a.StatusCode < 300 {
			b.request = a.Request
		}
	}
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

// origin is the place of a blob at its registry. The library's request for a blob carries the
// origin in its context, under originKey.
type origin struct {
	*registry
	digest v1.Hash
}

type originKey struct{}

func (o *origin) path() string {
	return "/v2/" + o.repository.RepositoryStr() + "/blobs/" + o.digest.String()
}

// originOf returns the origin of the blob that q asks for, or nil if q asks for something else.
func originOf(q *http.Request) *origin {
	o, _ := q.Context().Value(originKey{}).(*origin)
	for q.Response != nil {
		q = q.Response.Request
	}
	if o == nil || q.URL.Path != o.path() { // The request for a token has the same context.
		return nil
	}
	return o
}

// askAgain logs in to the registry anew, and requests a range of the blob.
func (o *origin) askAgain(ctx context.Context, byteRange string) (*http.Response, error) {
	server := o.repository.Registry
	t, err := transport.NewWithContext(ctx, server, o.auth, transport.NewUserAgent(transports, userAgent), []string{o.repository.Scope(transport.PullScope)})
	if err != nil {
		return nil, explain(ctx, server.Name(), err)
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, server.Scheme()+"://"+server.Name()+o.path(), nil)
	if err != nil {
		return nil, explain(ctx, server.Name(), err)
	}
	q.Header.Set("Range", byteRange)
	a, err := (&http.Client{Transport: t, CheckRedirect: checkRedirect}).Do(q)
	if err != nil {
		return nil, explain(ctx, server.Name(), err)
	}
	return a, nil
}

// checkRedirect applies the library's rule for the first request: a registry may not refer to
// another server by a private IP address. explain recognises the text of that error.
func checkRedirect(q *http.Request, via []*http.Request) error {
	if len(via) >= 10 {
		return errors.New("too many redirects")
	}
	host := q.URL.Hostname()
	if ip, err := netip.ParseAddr(host); err == nil && host != via[0].URL.Hostname() && (!ip.Unmap().IsGlobalUnicast() || ip.Unmap().IsPrivate()) {
		return errors.New("a redirect to a private or link-local address")
	}
	return nil
}

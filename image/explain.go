package image

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"warden"
	"warden/internal/backoff"
	"warden/internal/imageref"
)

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
// no text from the registry, and no URL, because a URL may carry credentials. It is a
// backoff.Failure if the server is unreachable, broken or busy.
func explain(ctx context.Context, host string, err error) error {
	if _, known := errors.AsType[*warden.Error](err); known {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	op, hintDNS := asking(host), "check the part of the image's name before the first '/', and the node's DNS"
	if other := otherServer(host, err); other != "" {
		op, hintDNS = "asking "+other+", to which registry "+host+" refers", "check the node's DNS"
	}
	if l, ok := errors.AsType[*limit](err); ok {
		return &backoff.Failure{Err: warden.Recode(warden.CodeUnavailable, op, l), Limit: true, After: l.after, Retry: true}
	}
	if err = describe(op, host, hintDNS, err); warden.CodeOf(err) == warden.CodeUnavailable {
		return &backoff.Failure{Err: err}
	}
	return err
}

// explainDownload is like explain for the request for a blob. The registry has already sent the
// manifest, so the error must not blame the name of the image.
func explainDownload(ctx context.Context, host string, err error) error {
	_, limited := errors.AsType[*limit](err)
	server := otherServer(host, err)
	late := server != "" && errors.Is(ctx.Err(), context.DeadlineExceeded)
	if limited || ctx.Err() != nil && !late {
		return explain(ctx, host, err)
	}
	t, answered := errors.AsType[*transport.Error](err)
	failure := func(code warden.Code, hint, format string, args ...any) error {
		why := warden.Errorf(code, "", format, args...)
		return &backoff.Failure{Err: warden.Hint(warden.Errorf(code, asking(host), "%w: %w", ErrDownload, why), hint)}
	}
	server = cmp.Or(server, host)
	allow := "let the node's firewall and proxy allow " + server
	switch {
	case late:
		return failure(warden.CodeUnavailable, allow, "%s does not answer in time", server)
	case !answered && server != host:
		why := describe(server, host, allow+", and check the node's DNS", err)
		return failure(warden.CodeOf(why), cmp.Or(warden.HintOf(why), allow), "%w", why)
	case !answered:
		return explain(ctx, host, err)
	case t.StatusCode == http.StatusNotFound:
		return failure(warden.CodeNotFound, "push the image again", "%s lacks a part of the image (HTTP status 404)", server)
	case t.StatusCode >= 500:
		return failure(warden.CodeUnavailable, "", "%s has an internal error (HTTP status %d)", server, t.StatusCode)
	case t.StatusCode == http.StatusUnauthorized && server == host:
		return failure(warden.CodeDenied, "log in with `wardenctl registry login --username USER "+host+"`",
			"%s wants other credentials (HTTP status 401)", server)
	}
	return failure(warden.CodeDenied, allow, "%s, or a firewall before it, refuses the request (HTTP status %d)", server, t.StatusCode)
}

// otherServer returns the host at which a request failed, such as a registry's storage or its login
// server. It returns "" if that is the registry itself, or unknown.
func otherServer(registry string, err error) string {
	var at *url.URL
	if t, ok := errors.AsType[*transport.Error](err); ok && t.Request != nil {
		at = t.Request.URL
	} else if u, ok := errors.AsType[*url.Error](err); ok {
		at, _ = url.Parse(u.URL) // nil if the URL is malformed
	}
	if own, _ := endpoint(registry); at == nil || at.Host == own.Name() {
		return ""
	}
	return short(at.Host)
}

// describe says why a request to a registry, or to a server that the registry refers to, has
// failed.
func describe(op, host, hintDNS string, err error) error {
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
		return refused(op, host, status)
	}
	if cert, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return warden.Hint(warden.Errorf(warden.CodeUnauthentic, op, "this node does not trust it: %w", cert.Err),
			"add the registry's CA to the node's trust store (Debian: /usr/local/share/ca-certificates, then update-ca-certificates). "+
				"Only a daemon without root needs a restart after that")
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
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "its host name does not resolve: %s", dns.Err), hintDNS)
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
	return senseless(op, host)
}

func asking(host string) string { return "asking registry " + host }

func senseless(op, host string) error {
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "its answer makes no sense"), "check that a registry answers at "+host)
}

func refused(op, host string, status int) error {
	logIn := "check the name of the image; or log in with `wardenctl registry login --username USER " + host + "`"
	switch {
	case status == http.StatusUnauthorized: // Docker Hub also answers so for an unknown repository.
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "%w, or wants other credentials", imageref.ErrMissing), logIn)
	case status == http.StatusForbidden: // The registry may refuse only this host's address.
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "it does not have the image, or wants other credentials"), logIn)
	case status == http.StatusNotFound:
		return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "%w", imageref.ErrMissing), "check the name and the tag")
	case status == http.StatusTooManyRequests:
		return warden.Errorf(warden.CodeUnavailable, op, "it limits the number of pulls")
	case status >= 500:
		return warden.Errorf(warden.CodeUnavailable, op, "it has an internal error (HTTP status %d)", status)
	}
	return warden.Errorf(warden.CodeUnavailable, op, "it answers with HTTP status %d", status)
}

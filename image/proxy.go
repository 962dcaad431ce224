package image

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"warden"
)

// proxyRefusal is the error for a tunnel that the proxy of HTTPS_PROXY did not open. It holds
// neither the proxy's password nor any text of the proxy's answer.
type proxyRefusal struct {
	proxy, target string // host and port
	status        int
	login         bool // the proxy got a user and a password
}

func (p *proxyRefusal) Error() string {
	what := "cannot connect to " + short(p.target)
	switch {
	case p.status == http.StatusForbidden:
		what = "forbids connections to " + short(p.target)
	case p.status == http.StatusProxyAuthRequired && p.login:
		what = "does not accept the user and password in HTTPS_PROXY"
	case p.status == http.StatusProxyAuthRequired:
		what = "requires a login"
	}
	return fmt.Sprintf("the proxy %s %s (HTTP status %d)", p.proxy, what, p.status)
}

// checkTunnel implements http.Transport.OnProxyConnectResponse.
func checkTunnel(_ context.Context, proxy *url.URL, q *http.Request, a *http.Response) error {
	if a.StatusCode == http.StatusOK {
		return nil
	}
	return &proxyRefusal{proxy: proxy.Host, target: q.Host, status: a.StatusCode, login: proxy.User != nil}
}

// explainProxy returns an error with a code if a request failed at the proxy, and otherwise nil.
func explainProxy(op string, err error) error {
	if n, ok := errors.AsType[*net.OpError](err); ok && n.Op == "proxyconnect" {
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the proxy cannot be reached: %w", n.Err), "check HTTPS_PROXY in the daemon's environment")
	}
	p, ok := errors.AsType[*proxyRefusal](err)
	switch {
	case !ok:
		return nil
	case p.status == http.StatusForbidden:
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "%w", p), "allow that host on the proxy, or add the host to NO_PROXY in the daemon's environment")
	case p.status == http.StatusProxyAuthRequired:
		return warden.Hint(warden.Errorf(warden.CodeDenied, op, "%w", p), "set HTTPS_PROXY=http://USER:PASSWORD@"+p.proxy+" in the daemon's environment, and restart the daemon")
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%w", p), "check the name of the registry, and the proxy's log")
}

package cli

import (
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"warden"
)

// endpoint is one way to reach a daemon.
type endpoint struct {
	// Name is the other side in messages, such as "the daemon at /run/warden.sock".
	Name string
	// OnThisHost is true for a daemon's socket on the machine that runs wardenctl.
	OnThisHost bool
	// dial opens a connection that carries gRPC. ctx bounds only the dialling.
	dial func(ctx context.Context) (net.Conn, error)
	// Unreachable explains an error of dial to the user.
	Unreachable func(error) error
	// dialMax bounds a dial. 0 means gRPC's default.
	dialMax time.Duration
	// close, if not nil, ends the processes that dial has started.
	close func()
	// checkHost, if not nil, makes dial check who answers. See WillSendKey.
	checkHost func(mayTrust func(context.Context) error)
}

// endpoint returns the endpoint that the flags and the environment select.
func (c *Run) endpoint() (endpoint, error) {
	host := cmp.Or(c.Host, os.Getenv("WARDEN_HOST"))
	e, err := hostEndpoint(host)
	if host == "" && c.Context == "" && !c.forHost {
		e.Unreachable = noCluster
	}
	return e, err
}

// hostEndpoint returns the endpoint for a value of --host. An empty host is the default socket.
func hostEndpoint(host string) (endpoint, error) {
	if len(splitHosts(host)) > 1 {
		return endpoint{}, warden.Hint(warden.Errorf(warden.CodeUsage, "reading --host", "this command takes one address"),
			"only `swarm unlock` and `swarm unlock-key --verify` take several")
	}
	if strings.HasPrefix(host, "ssh://") {
		return sshEndpoint(host, os.Stderr)
	}
	path, err := socketPath(host, "")
	return endpoint{
		Name:        "the daemon at " + path,
		OnThisHost:  true,
		dial:        func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", path) },
		Unreachable: func(err error) error { return unreachable(path, err) },
	}, err
}

// socketPath returns the path in --host or WARDEN_HOST, or the default. Errors: CodeUsage,
// CodeUnsupported.
func socketPath(flag, env string) (string, error) {
	host := cmp.Or(flag, env)
	if host == "" {
		return warden.DefaultSocket, nil
	}
	if strings.HasPrefix(host, "tcp://") {
		return "", warden.Hint(warden.Errorf(warden.CodeUnsupported, "reading --host", "wardenctl cannot connect over TCP"),
			"log in with `wardenctl login`, or reach the manager's socket with --host ssh://HOST")
	}
	path, ok := strings.CutPrefix(host, "unix://")
	if !ok || !filepath.IsAbs(path) {
		return "", warden.Hint(warden.Errorf(warden.CodeUsage, "reading --host", "%q is not a socket address", host),
			"write it as unix:///path/to/warden.sock or ssh://[USER@]HOST[:PORT]")
	}
	return path, nil
}

// Package plainhttp serves a daemon's data, such as metrics, to programs outside the cluster. It
// uses HTTP without encryption or authentication. A handler with confidential data must therefore
// listen only on loopback, and authenticate its clients.
//
// The number of connections, the size of headers and all timeouts are limited for every client.
package plainhttp

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/netutil"

	"warden"
)

// Limits of a server.
const (
	connsMax     = 32 // open connections; further clients wait
	headerMax    = 8 << 10
	readTimeout  = 5 * time.Second
	writeTimeout = 15 * time.Second
	idleTimeout  = 2 * time.Minute // longer than most scrape intervals
)

// Purpose describes what a server is for, in the words that messages use.
type Purpose struct {
	Name  string // for example "metrics"
	Flag  string // for example "--metrics"
	Shows string // the data that anyone who can connect may read
}

// Address returns the listen address for a flag's value. "9377" and ":9377" mean loopback; any
// other address must be given explicitly. exposed reports whether other hosts may be able to reach
// the address. Errors: CodeUsage.
func (p Purpose) Address(flag string) (addr string, exposed bool, err error) {
	host, port := "", flag
	if _, perr := strconv.ParseUint(flag, 10, 16); perr != nil {
		if host, port, err = net.SplitHostPort(flag); err != nil {
			return "", false, p.bad(flag)
		}
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", false, p.bad(flag)
	}
	switch ip := net.ParseIP(host); {
	case host == "":
		host = "127.0.0.1"
	case ip == nil && host != "localhost", ip != nil && !ip.IsLoopback():
		exposed = true
	}
	return net.JoinHostPort(host, port), exposed, nil
}

func (p Purpose) bad(flag string) error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "reading the address for "+p.Name, "%.100q is neither a port nor host:port", flag),
		"give a port to listen on loopback, as in 9377, or an address and a port, as in 10.0.0.5:9377")
}

// Listen listens on the address in flag, and logs a warning if other hosts may be able to reach it.
// On Linux, the host need not have that address: a node's work must not depend on its metrics, and
// a VPN's address may come later. Errors: CodeUsage, CodeUnavailable.
func (p Purpose) Listen(flag string, logger *slog.Logger) (net.Listener, error) {
	addr, exposed, err := p.Address(flag)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", addr)
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		logger.Error("nobody can read "+p.Name+" until this host has the address", "address", addr,
			"hint", "if the host's address has changed, correct "+p.Flag+" or its variable, and restart the daemon")
		l, err = (&net.ListenConfig{Control: bindFreely}).Listen(context.Background(), "tcp", addr)
	}
	if err != nil {
		return nil, warden.Hint(warden.Recode(warden.CodeUnavailable, "opening "+addr+" for "+p.Name, err),
			"another program may use the port: choose another address with "+p.Flag)
	}
	if exposed {
		logger.Warn("opened "+p.Name+" to other hosts", "address", l.Addr().String(),
			"reason", "plain HTTP without authentication: anyone who can connect reads "+p.Shows)
	} else {
		logger.Info("opened "+p.Name, "address", l.Addr().String())
	}
	return l, nil
}

// Serve answers requests on l until ctx ends, then closes l and every connection. Errors:
// CodeUnavailable if l fails.
func (p Purpose) Serve(ctx context.Context, l net.Listener, handler http.Handler, logger *slog.Logger) error {
	server := &http.Server{
		Handler: handler, MaxHeaderBytes: headerMax, ReadHeaderTimeout: readTimeout, ReadTimeout: readTimeout,
		WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	err := server.Serve(netutil.LimitListener(l, connsMax))
	if errors.Is(err, http.ErrServerClosed) || ctx.Err() != nil {
		return nil
	}
	return warden.Recode(warden.CodeUnavailable, "serving "+p.Name, err)
}

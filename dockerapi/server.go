// Package dockerapi serves the swarm part of the Docker Engine API.
//
// The package decides nothing. It translates each request into the calls that wardenctl would make,
// in the name of the same caller, so permissions and the audit log are those of package control.
// Package dockerspec translates the objects, and whoever opens the listener authenticates callers.
package dockerapi

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"warden"
)

// Config holds the settings of a Server.
type Config struct {
	// Accept authenticates a connection, before its first request is answered. All requests of the
	// connection run under the returned context, which must derive from ctx. If Accept fails, they
	// get its error.
	Accept  func(ctx context.Context, c net.Conn) (context.Context, *Caller, error)
	Version string // Warden's version
	Logger  *slog.Logger
}

// Server serves the API. Safe for concurrent use.
type Server struct {
	cfg Config
	mux *http.ServeMux

	kept  keptSecrets // new join tokens and unlock keys
	shown shownSpecs  // for updates of nodes and the cluster
}

// NewServer returns a server that serves nothing until Serve is called.
func NewServer(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.mux = s.newMux()
	return s
}

// accepted is the lazily computed result of Config.Accept for one connection.
type accepted func() (*connection, error)

type connection struct {
	ctx    context.Context
	caller *Caller
}

type acceptedKey struct{}

// Serve answers the connections of l until ctx ends, and then closes l and the connections.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{
		Handler:     http.HandlerFunc(s.serveHTTP),
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, acceptedKey{}, accepted(sync.OnceValues(func() (*connection, error) {
				ctx, caller, err := s.cfg.Accept(ctx, c)
				return &connection{ctx, caller}, err
			})))
		},
		ErrorLog: slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
	}
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(l); ctx.Err() == nil {
		server.Close()
		return warden.Wrap("serving Docker's API", err)
	}
	return nil
}

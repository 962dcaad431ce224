// Package dockerapi serves the Docker Engine API: its swarm part, and the cluster as one engine.
//
// The package decides nothing. It translates each request into the calls that wardenctl would make,
// in the name of the same caller, so permissions and the audit log are those of package control.
// Package dockerspec translates the objects, and whoever opens the listener authenticates callers.
//
// What one caller can cost is bounded, so that no caller can starve another (server_limits.go).
package dockerapi

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"

	"warden"
)

// Config holds the settings of a Server.
type Config struct {
	// Accept names the caller of a new connection. It must not block, so a listener must finish any
	// handshake before it hands a connection over. All requests of the connection run under the
	// returned context, which must derive from ctx. If Accept fails, the first request gets its
	// error, and the connection is closed.
	Accept  func(ctx context.Context, c net.Conn) (context.Context, *Caller, error)
	Version string // Warden's version
	Logger  *slog.Logger
}

// Server serves the API. Safe for concurrent use.
type Server struct {
	cfg      Config
	timeouts timeouts
	accounts accounts
	nodes    nodeEncoder
	loads    sync.Map // from a caller's ID to the recent result of request.loads

	kept keptSecrets // new join tokens and unlock keys
	// warnings holds the warnings that wait for a caller; see warnings.go.
	warnings keptSecrets
	shown    shownSpecs // for updates of nodes and the cluster

	pulls     pulls
	pullZones sync.Map // from a pullKey to a *string; see expectPull

	attached attachments
	execs    execs
}

// NewServer returns a server that serves nothing until Serve is called.
func NewServer(cfg Config) *Server { return &Server{cfg: cfg, timeouts: defaultTimeouts} }

// connection is what the server knows about the client of one connection.
type connection struct {
	refusal error // If it is not nil, the other fields are empty.
	ctx     context.Context
	caller  *Caller
	account *account
	// closed counts the end of a hijacked connection, which the HTTP server does not report.
	closed func()
	deploy stackDeploy
}

type connectionKey struct{}

// Serve answers the connections of l until ctx ends. It then closes l and the connections, and
// waits for their requests. Serve may be called for several listeners.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	open := connections{server: s, accepted: map[net.Conn]*account{}}
	server := &http.Server{
		Handler:     http.HandlerFunc(s.serveHTTP),
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: open.add,
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				open.remove(c)
			}
		},
		// A handler moves the deadlines whenever it reads or writes.
		ReadHeaderTimeout: s.timeouts.header, ReadTimeout: s.timeouts.body, WriteTimeout: s.timeouts.write, IdleTimeout: s.timeouts.idle,
		MaxHeaderBytes: headerBytesMax, DisableGeneralOptionsHandler: true, Protocols: new(http.Protocols),
		ErrorLog: slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
	}
	server.Protocols.SetHTTP1(true)
	defer open.ended.Wait()
	defer server.Close()
	defer cancel()
	defer context.AfterFunc(ctx, func() { server.Close() })()
	if err := server.Serve(l); ctx.Err() == nil {
		return warden.Wrap("serving Docker's API", err)
	}
	return nil
}

// connections holds the open connections of one listener.
type connections struct {
	server *Server
	ended  sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	accepted map[net.Conn]*account
	refused  []net.Conn // oldest first; they stay open only so that their clients learn why
}

// add identifies and counts a new connection. It runs in the listener's loop, so a task that floods
// its own socket with connections is slowed down here.
func (all *connections) add(ctx context.Context, c net.Conn) context.Context {
	all.ended.Add(1)
	known := &connection{closed: func() { all.remove(c) }}
	if known.ctx, known.caller, known.refusal = all.server.cfg.Accept(ctx, c); known.refusal == nil {
		known.account, known.refusal = all.server.accounts.admit(ctx, known.caller, all.server.timeouts.queue)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if known.refusal == nil {
		all.accepted[c] = known.account
		return context.WithValue(ctx, connectionKey{}, known)
	}
	if all.refused = append(all.refused, c); len(all.refused) > refusedMax {
		// Closing a TLS connection can wait for its peer for some seconds.
		go all.refused[0].Close()
		all.refused = slices.Delete(all.refused, 0, 1)
	}
	return context.WithValue(ctx, connectionKey{}, &connection{refusal: known.refusal})
}

func (all *connections) remove(c net.Conn) {
	defer all.ended.Done()
	all.mu.Lock()
	defer all.mu.Unlock()
	if a := all.accepted[c]; a != nil {
		delete(all.accepted, c)
		a.disconnect()
	}
	all.refused = slices.DeleteFunc(all.refused, func(other net.Conn) bool { return other == c })
}

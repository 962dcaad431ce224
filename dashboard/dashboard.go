// Package dashboard serves a read-only page that shows a cluster to one operator.
//
// The server is a client of the operators' API, and has the rights of the [Reader] that it is
// given. It keeps a copy of the records that the operator sees, follows their changes, and sends
// each open page the rows that have changed. wire.go defines all that a page gets.
//
// The server listens only on loopback. Other users of the host can connect there too, so data needs
// a session, and only an address from [Server.Address] opens a session.
package dashboard

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/plainhttp"
)

// Reader is the part of api.ControlClient that the dashboard calls. None of these calls changes
// anything. A page shows logs and usage only if the Reader also has the calls Logs and Usage.
type Reader interface {
	WhoAmI(context.Context, *api.WhoAmIRequest, ...grpc.CallOption) (*api.WhoAmIReply, error)
	Status(context.Context, *api.StatusRequest, ...grpc.CallOption) (*api.StatusReply, error)
	List(context.Context, *api.ListRequest, ...grpc.CallOption) (*api.ListReply, error)
	Browse(context.Context, *api.BrowseRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[api.BrowseReply], error)
	Events(context.Context, *api.EventsRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[api.Event], error)
	SearchAudit(context.Context, *api.SearchAuditRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[api.SearchAuditReply], error)
}

// Config configures a Server. Only Control is required.
type Config struct {
	Control Reader
	// Source names the context or the socket behind Control.
	Source string
	// Flags are the flags, quoted for a shell, with which wardenctl reaches the same cluster, such
	// as "--context prod". The commands on the page include them.
	Flags string
	// Explain turns the error of a call into an error with a code and a hint.
	Explain func(context.Context, error) error
}

// Server serves the page and its data. Safe for concurrent use.
type Server struct {
	cfg     Config
	keys    keys
	board   *board
	streams chan struct{} // semaphore for open streams
	relays  chan struct{} // semaphore for questions that wait for a manager
}

// New returns a Server. It makes no call before Serve.
func New(cfg Config) *Server {
	if cfg.Explain == nil {
		cfg.Explain = func(_ context.Context, err error) error { return api.FromError(err) }
	}
	return &Server{cfg: cfg, board: newBoard(), streams: make(chan struct{}, streamsMax), relays: make(chan struct{}, relaysMax)}
}

var purpose = plainhttp.Purpose{Name: "the dashboard"}

// Listen listens on a port of loopback, given as PORT or HOST:PORT. Port 0 chooses a free port.
// Errors: CodeUsage, also for a host that is not loopback; CodeUnavailable.
func Listen(address string) (net.Listener, error) {
	address, _, err := purpose.Address(address)
	if err != nil {
		return nil, warden.Hint(err, "give a port, as in 8080, or a loopback address and a port, as in 127.0.0.1:8080")
	}
	host, port, _ := net.SplitHostPort(address)
	if host == "localhost" { // A resolver could answer with any address.
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err != nil || !ip.IsLoopback() {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "reading the address for the dashboard", "%q is not a loopback address", warden.Clip(host)),
			"the page is not encrypted; to see it on another machine, run the command there, or forward the port with `ssh -L`")
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, port))
	if err != nil {
		return nil, warden.Hint(warden.Recode(warden.CodeUnavailable, "opening a port for the dashboard", err), "choose another port with --listen")
	}
	return l, nil
}

// Address returns a new address of the page that is served at the listener's address. The address
// works once, and only within AddressLife. Its secret is in the fragment, which browsers do not
// send.
func (s *Server) Address(listener net.Addr) string {
	return "http://" + listener.String() + "/#code=" + s.keys.mint(time.Now())
}

// Serve follows the cluster and answers requests on l until ctx ends. It then closes l. Call it
// once. Errors: CodeUnavailable if l fails.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	var following sync.WaitGroup
	defer following.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	following.Go(func() { (&subscriber{Config: s.cfg, board: s.board}).run(ctx) })
	return purpose.Serve(ctx, l, s.handler(), slog.New(slog.DiscardHandler))
}

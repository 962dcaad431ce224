package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
	"warden/api"
	"warden/remote"
)

// pieceWindow is the flow-control window in bytes. It lets a manager send one or two pieces of a
// list without waiting for an acknowledgement.
const pieceWindow = 512 << 10

// flowControl sets pieceWindow for each stream. Its large connection window and read buffer save
// system calls for bulk data, such as the backup of a volume.
var flowControl = []grpc.DialOption{grpc.WithInitialWindowSize(pieceWindow), grpc.WithInitialConnWindowSize(8 * pieceWindow),
	grpc.WithReadBufferSize(256 << 10)}

// Daemon is a connection to a daemon's socket, or to the managers of a context.
type Daemon struct {
	Control api.ControlClient
	Local   api.LocalClient
	Conn    io.Closer
	Context string         // the name or path of the context; empty at a socket
	Remote  *remote.Client // nil at a socket
	To      endpoint
	Run     string      // the request ID of this run
	changes atomic.Bool // a change was sent
	done    sync.Map    // the changes that succeeded, by request ID
	DialErr atomic.Pointer[error]
	// the daemon at the socket has passed checkRelease
	newEnough atomic.Bool
	// vet can refuse a call before the call is sent. It may be nil.
	vet func(ctx context.Context, d *Daemon, method string, request any) error

	Reads bool // the command changes nothing, so "self" may be any manager
	// the calls work with a daemon of any release, so none is refused
	AnyRelease bool
	// the calls are those of other programs, so no change belongs to this run
	Forwards bool
	Patience time.Duration // bounds each wait for an answer; 0: the context alone does
}

// Connect prepares the connection; nothing is dialled before the first call.
func (c *Run) Connect() (*Daemon, error) {
	chosen, err := c.ChosenContext()
	if err != nil {
		return nil, err
	}
	if c.RequestID == "" {
		c.RequestID = warden.NewID()
	}
	if err := checkRequestID(c.RequestID); err != nil {
		return nil, err
	}
	d := &Daemon{Run: c.RequestID, vet: c.keepSecrets}
	if chosen != remote.Default {
		d.Remote, c.unused = c.unused, nil
		err := d.useContext(chosen)
		c.opened = d.Remote
		return d, err
	}
	if d.To, err = c.endpoint(); err != nil {
		return nil, err
	}
	return d, d.useSocket()
}

// useSocket makes d call the daemon at its endpoint.
func (d *Daemon) useSocket() error {
	conn, err := grpc.NewClient("passthrough:///localhost", append(slices.Clip(flowControl),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax)),
		grpc.WithChainUnaryInterceptor(d.unary, d.callIfNewEnough),
		grpc.WithStreamInterceptor(d.streamIfNewEnough),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: cmp.Or(d.To.dialMax, 20*time.Second)}),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := d.To.dial(ctx)
			if err != nil {
				d.DialErr.Store(&err)
			}
			return conn, err
		}))...)
	if err != nil {
		return warden.Errorf(warden.CodeUsage, "reading --host", "%w", err)
	}
	d.Conn, d.Control, d.Local = conn, api.NewControlClient(conn), api.NewLocalClient(conn)
	return nil
}

// unary intercepts each call that has one answer.
func (d *Daemon) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker,
	opts ...grpc.CallOption) error {
	if err := checkText(req); err != nil {
		return err
	}
	if d.vet != nil {
		if err := d.vet(ctx, d, method, req); err != nil {
			return err
		}
	}
	if d.Patience > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.Patience)
		defer cancel()
	}
	if !isChange(method) || d.Forwards {
		return call(ctx, method, req, reply, conn, opts...)
	}
	if err := d.connectFirst(ctx); err != nil {
		return err
	}
	return d.unknownOutcome(d.once(ctx, method, req, reply, conn, call, opts...))
}

// Silence returns the error for a stream on which no message has arrived in time.
func (d *Daemon) Silence(patience time.Duration) error {
	return warden.Hint(warden.Errorf(warden.CodeTimeout, "waiting for "+d.To.Name, "no answer for %s", patience),
		"to wait longer, use --timeout")
}

// Close ends the connection.
func (d *Daemon) Close() {
	d.Conn.Close()
	if d.To.close != nil {
		d.To.close()
	}
}

// action is the body of a command.
type action func(ctx context.Context, d *Daemon, args []string) error

// runE is the type of a command's RunE.
type runE = func(*cobra.Command, []string) error

// bound selects what --timeout applies to.
type bound int

const (
	wholeCall bound = iota
	// eachAnswer applies the timeout to each reply, because the user may read a long list in a
	// pager.
	eachAnswer
	nothing // no default timeout: the command runs until it is interrupted
)

// With turns an action into a command's RunE, which connects, applies --timeout, and adds codes to
// errors.
func (c *Run) With(f action) runE { return c.call(f, wholeCall) }

// Reading is like With, but --timeout applies to each reply. Lists and inspect use it.
func (c *Run) Reading(f action) runE { return c.call(f, eachAnswer) }

// Streaming is like With, for actions that run until they are interrupted. --timeout applies only
// if it was given. Neither an interrupt nor the timeout is an error.
func (c *Run) Streaming(f action) runE { return c.call(f, nothing) }

func (c *Run) call(f action, by bound) runE {
	return func(cmd *cobra.Command, args []string) error {
		d, err := c.Connect()
		if err != nil {
			return err
		}
		defer d.Close()
		ctx := cmd.Context()
		switch {
		case by == eachAnswer:
			d.Patience = c.Timeout
		case c.Timeout > 0 && (by == wholeCall || cmd.Flags().Changed("timeout")):
			var cancel context.CancelFunc
			ctx, cancel = c.WithTimeout(cmd)
			defer cancel()
		}
		run := f
		if d.Reads = by == eachAnswer; d.Remote != nil {
			run = c.maintaining(f, by == nothing)
		}
		err = run(lookingUpFor(ctx, cmd), d, args)
		if err != nil && by == nothing && (ctx.Err() != nil || cmd.Flags().Changed("timeout") && Code(err) == warden.CodeTimeout) {
			return nil // the daemon may notice the deadline before this process does
		}
		if _, stands := errors.AsType[OngoingError](err); err != nil && !stands && cmd.Context().Err() != nil {
			interrupted := warden.Errorf(warden.CodeUnavailable, "", "interrupted")
			if c.computeFailed && !d.changes.Load() {
				return interrupted
			}
			return warden.Hint(interrupted, d.repeat("the daemon may have completed the call"))
		}
		return d.Explain(cmd.Context(), err)
	}
}

// Ongoing marks an error that ended a wait. The command's change stays in effect despite the error.
func Ongoing(err error) error { return OngoingError{err} }

// OngoingError wraps an error that ended a command's wait, such as an interrupt. The change that
// the command made before the wait stays in effect.
type OngoingError struct{ error }

func (o OngoingError) Unwrap() error { return o.error }

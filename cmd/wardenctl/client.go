package main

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

var flowControl = []grpc.DialOption{grpc.WithInitialWindowSize(pieceWindow), grpc.WithInitialConnWindowSize(2 * pieceWindow)}

// daemon is a connection to a daemon's socket, or to the managers of a context.
type daemon struct {
	control api.ControlClient
	local   api.LocalClient
	conn    io.Closer
	context string         // the name or path of the context; empty at a socket
	remote  *remote.Client // nil at a socket
	to      endpoint
	run     string      // the request ID of this run
	changes atomic.Bool // a change was sent
	done    sync.Map    // the changes that succeeded, by request ID
	dialErr atomic.Pointer[error]
	// vet can refuse a call before the call is sent. It may be nil.
	vet func(ctx context.Context, d *daemon, method string, request any) error

	reads bool // the command changes nothing, so "self" may be any manager
	// the calls are those of other programs, so no change belongs to this run
	forwards bool
	patience time.Duration // bounds each wait for an answer; 0: the context alone does
}

// connect prepares the connection; nothing is dialled before the first call.
func (c *cli) connect() (*daemon, error) {
	chosen, err := c.chosenContext()
	if err != nil {
		return nil, err
	}
	if c.requestID == "" {
		c.requestID = warden.NewID()
	}
	if err := checkRequestID(c.requestID); err != nil {
		return nil, err
	}
	d := &daemon{run: c.requestID, vet: c.keepSecrets}
	if chosen != remote.Default {
		d.remote, c.unused = c.unused, nil
		err := d.useContext(chosen)
		c.opened = d.remote
		return d, err
	}
	if d.to, err = c.endpoint(); err != nil {
		return nil, err
	}
	return d, d.useSocket()
}

// useSocket makes d call the daemon at its endpoint.
func (d *daemon) useSocket() error {
	conn, err := grpc.NewClient("passthrough:///localhost", append(slices.Clip(flowControl),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(warden.MessageMax)),
		grpc.WithUnaryInterceptor(d.unary),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, desc, conn, method, opts...)
			return checkedStream{s}, err
		}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: cmp.Or(d.to.dialMax, 20*time.Second)}),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := d.to.dial(ctx)
			if err != nil {
				d.dialErr.Store(&err)
			}
			return conn, err
		}))...)
	if err != nil {
		return warden.Errorf(warden.CodeUsage, "reading --host", "%w", err)
	}
	d.conn, d.control, d.local = conn, api.NewControlClient(conn), api.NewLocalClient(conn)
	return nil
}

// unary intercepts each call that has one answer.
func (d *daemon) unary(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if err := checkText(req); err != nil {
		return err
	}
	if d.vet != nil {
		if err := d.vet(ctx, d, method, req); err != nil {
			return err
		}
	}
	if d.patience > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.patience)
		defer cancel()
	}
	if !isChange(method) || d.forwards {
		return call(ctx, method, req, reply, conn, opts...)
	}
	if err := d.connectFirst(ctx); err != nil {
		return err
	}
	return d.unknownOutcome(d.once(ctx, method, req, reply, conn, call, opts...))
}

// silence returns the error for a stream on which no message has arrived in time.
func (d *daemon) silence(patience time.Duration) error {
	return warden.Hint(warden.Errorf(warden.CodeTimeout, "waiting for "+d.to.name, "no answer for %s", patience), "to wait longer, use --timeout")
}

// close ends the connection.
func (d *daemon) close() {
	d.conn.Close()
	if d.to.close != nil {
		d.to.close()
	}
}

// action is the body of a command.
type action func(ctx context.Context, d *daemon, args []string) error

// bound selects what --timeout applies to.
type bound int

const (
	wholeCall bound = iota
	// eachAnswer applies the timeout to each reply, because the user may read a long list in a
	// pager.
	eachAnswer
	nothing // no default timeout: the command runs until it is interrupted
)

// with turns an action into a command's RunE, which connects, applies --timeout, and adds codes to
// errors.
func (c *cli) with(f action) func(*cobra.Command, []string) error { return c.call(f, wholeCall) }

// reading is like with, but --timeout applies to each reply. Lists and inspect use it.
func (c *cli) reading(f action) func(*cobra.Command, []string) error { return c.call(f, eachAnswer) }

// streaming is like with, for actions that run until they are interrupted. --timeout applies only
// if it was given. Neither an interrupt nor the timeout is an error.
func (c *cli) streaming(f action) func(*cobra.Command, []string) error { return c.call(f, nothing) }

func (c *cli) call(f action, by bound) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		d, err := c.connect()
		if err != nil {
			return err
		}
		defer d.close()
		ctx := cmd.Context()
		switch {
		case by == eachAnswer:
			d.patience = c.timeout
		case c.timeout > 0 && (by == wholeCall || cmd.Flags().Changed("timeout")):
			var cancel context.CancelFunc
			ctx, cancel = c.withTimeout(cmd)
			defer cancel()
		}
		run := f
		if d.reads = by == eachAnswer; d.remote != nil {
			run = c.maintaining(f, by == nothing)
		}
		err = run(lookingUpFor(ctx, cmd), d, args)
		if err != nil && by == nothing && (ctx.Err() != nil || cmd.Flags().Changed("timeout") && warden.CodeOf(api.FromError(err)) == warden.CodeTimeout) {
			return nil // the daemon may notice the deadline before this process does
		}
		if _, stands := errors.AsType[ongoing](err); err != nil && !stands && cmd.Context().Err() != nil {
			return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "interrupted"), d.repeat("the daemon may have completed the call"))
		}
		return d.explain(cmd.Context(), err)
	}
}

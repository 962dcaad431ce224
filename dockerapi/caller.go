package dockerapi

import (
	"context"
	"errors"
	"io"
	"iter"

	"google.golang.org/grpc"

	"warden/api"
)

// Caller is the client of a connection, with the means to make calls in its name.
type Caller struct {
	// ID is equal for all connections of one user, operator or task.
	ID string
	// Source answers the reads of services, tasks, nodes, networks and events.
	Source Source
	// Control makes all other calls to the cluster. If it is nil, the caller has the read-only API.
	Control api.ControlClient
	// Local reaches the daemon that the client asked. It is nil unless the caller is a user of that
	// daemon's host.
	Local api.LocalClient
	// Self describes the node that serves the read-only API, for /_ping, /version and /info. It
	// must not block. The API shows NodeId, ClusterId, Role, Hostname and Description, and no other
	// field. If Self is nil, the node has no name.
	Self func() *api.InfoReply
}

// Source is the part of the cluster's state that a caller may read. Its errors are Warden's, and
// the caller must not change the records.
type Source interface {
	// Browse yields whole records. It honours the request's Kind, Reference, Services and Nodes.
	// Docker's filters differ from Warden's, so this package applies them itself.
	Browse(context.Context, *api.BrowseRequest) iter.Seq2[*api.Line, error]
	// Events yields changes until ctx or the request's time ends. It honours the whole request.
	// With Detailed, it first yields api.EventStart, once it has subscribed, and api.EventChanges
	// says how each update has changed its record.
	Events(context.Context, *api.EventsRequest) iter.Seq2[*api.Event, error]
}

// OperatorCaller returns a caller whose calls go to the service Control of conn.
func OperatorCaller(id string, conn grpc.ClientConnInterface) *Caller {
	control := api.NewControlClient(conn)
	return &Caller{ID: id, Source: controlSource{control}, Control: control}
}

// LocalCaller is like OperatorCaller, for a connection that also has the service Local.
func LocalCaller(id string, conn grpc.ClientConnInterface) *Caller {
	c := OperatorCaller(id, conn)
	c.Local = api.NewLocalClient(conn)
	return c
}

// controlSource reads from a manager.
type controlSource struct{ control api.ControlClient }

func (s controlSource) Browse(ctx context.Context, r *api.BrowseRequest) iter.Seq2[*api.Line, error] {
	r = api.Shallow(r)
	r.Whole = true
	return func(yield func(*api.Line, error) bool) {
		for piece, err := range replies(ctx, s.control.Browse, r) {
			if err != nil {
				yield(nil, err)
				return
			}
			for _, line := range piece.Lines {
				if !yield(line, nil) {
					return
				}
			}
		}
	}
}

func (s controlSource) Events(ctx context.Context, r *api.EventsRequest) iter.Seq2[*api.Event, error] {
	return replies(ctx, s.control.Events, r)
}

// replies makes a streaming call and yields its replies. An error is the last value.
func replies[Q, R any](ctx context.Context, call func(context.Context, Q, ...grpc.CallOption) (grpc.ServerStreamingClient[R], error), request Q) iter.Seq2[*R, error] {
	return func(yield func(*R, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		stream, err := call(ctx, request)
		for err == nil {
			var reply *R
			if reply, err = stream.Recv(); err == nil && !yield(reply, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(nil, api.FromError(err))
		}
	}
}

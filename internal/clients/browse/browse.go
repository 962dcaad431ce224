// Package browse reads filtered lists from managers.
package browse

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"warden/api"
)

// List is a filtered and sorted list that arrives in pieces. An error ends the sequence, which can
// be read only once.
type List struct {
	Outdated  bool // some task in the list, or of a listed service, is yet to be replaced
	Addressed bool // some task of the first piece has an address
	Warnings  []string
	Pieces    iter.Seq2[[]*api.Line, error]
}

// Records returns only the records of a list.
func Records(ctx context.Context, c api.ControlClient, r *api.BrowseRequest) (objects []*api.Object, err error) {
	found, err := Open(ctx, c, r, 0)
	if err != nil {
		return nil, err
	}
	for piece, err := range found.Pieces {
		if err != nil {
			return nil, err
		}
		for _, line := range piece {
			objects = append(objects, line.GetObject())
		}
	}
	return objects, nil
}

// Open requests a list and returns once the first piece has arrived. patience bounds the wait for
// each piece, unless it is 0.
func Open(ctx context.Context, c api.ControlClient, r *api.BrowseRequest, patience time.Duration) (*List, error) {
	wait, cancel := context.WithCancelCause(ctx)
	stream, err := c.Browse(wait, r)
	next := func() (*api.BrowseReply, error) {
		if patience > 0 {
			defer time.AfterFunc(patience, func() { cancel(context.DeadlineExceeded) }).Stop()
		}
		reply, err := stream.Recv()
		if err != nil && context.Cause(wait) == context.DeadlineExceeded {
			err = status.FromContextError(context.DeadlineExceeded).Err()
		}
		return reply, err
	}
	var first *api.BrowseReply
	if err == nil {
		first, err = next()
	}
	if err != nil {
		cancel(err)
		return nil, err
	}
	found := &List{Outdated: first.GetOutdated(), Addressed: addressed(first.GetLines()), Warnings: first.GetWarnings()}
	found.Pieces = func(yield func([]*api.Line, error) bool) {
		defer cancel(nil)
		for reply := first; yield(reply.GetLines(), nil); {
			if reply, err = next(); err != nil {
				if !errors.Is(err, io.EOF) {
					yield(nil, err)
				}
				return
			}
		}
	}
	return found, nil
}

// addressed reports whether any task in the piece has an address.
func addressed(piece []*api.Line) bool {
	return slices.ContainsFunc(piece, func(l *api.Line) bool { return l.GetObject().GetTask().GetAddress() != "" })
}

// Pick takes the records of one kind out of a reply.
func Pick[T any](reply *api.ListReply, get func(*api.Object) *T) []*T {
	var out []*T
	for _, o := range reply.GetObjects() {
		if v := get(o); v != nil {
			out = append(out, v)
		}
	}
	return out
}

// StatesByID indexes the states by the IDs of their nodes.
func StatesByID(states []*api.NodeState) map[string]*api.NodeState {
	byID := make(map[string]*api.NodeState, len(states))
	for _, st := range states {
		byID[st.GetNodeId()] = st
	}
	return byID
}

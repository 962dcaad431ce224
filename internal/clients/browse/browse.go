// Package browse reads filtered lists from managers of any release. For a manager that lacks the
// call Browse, it builds the same lines from the call List.
package browse

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
)

// List is a filtered and sorted list that arrives in pieces. An error ends the sequence, which can
// be read only once.
type List struct {
	Outdated  bool // some task in the list, or of a listed service, is yet to be replaced
	Addressed bool // some task of the first piece has an address
	Warnings  []string
	Pieces    iter.Seq2[[]*api.Line, error]
	whole     bool
}

// Open requests a list and returns once the first piece has arrived. patience bounds the wait for
// each piece, unless it is 0.
func Open(ctx context.Context, c api.ControlClient, r *api.BrowseRequest, patience time.Duration) (*List, error) {
	found, err := receive(ctx, c, r, patience)
	if unsupported(err) && len(status.Convert(err).Details()) == 0 {
		return emulate(ctx, c, r, false)
	}
	return found, err
}

// Records returns only the records of a list, unsorted. whole is false if the manager has left out
// parts of them.
func Records(ctx context.Context, c api.ControlClient, r *api.BrowseRequest) (objects []*api.Object, whole bool, err error) {
	found, err := receive(ctx, c, r, 0)
	if unsupported(err) {
		found, err = emulate(ctx, c, r, true)
	}
	if err != nil {
		return nil, false, err
	}
	for piece, err := range found.Pieces {
		if err != nil {
			return nil, false, err
		}
		for _, line := range piece {
			objects = append(objects, line.GetObject())
		}
	}
	return objects, found.whole, nil
}

func unsupported(err error) bool { return warden.CodeOf(api.FromError(err)) == warden.CodeUnsupported }

func receive(ctx context.Context, c api.ControlClient, r *api.BrowseRequest, patience time.Duration) (*List, error) {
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
	found := &List{Outdated: first.GetOutdated(), Addressed: addressed(first.GetLines()), Warnings: first.GetWarnings(),
		whole: first.GetWhole()}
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

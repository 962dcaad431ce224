package dashboard

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// This file makes the single calls. Lists come from the manager's own copy of the state, which is
// also the source of its events, so they cost the leader nothing and work without a leader.

// incidental marks each lookup, because the user names no object. The audit log would otherwise
// record an attempt when an object has just left the user's zones.
var incidental = &api.Purpose{Incidental: true}

// call makes a call that has one reply, within callMax.
func call[Request, Reply any](ctx context.Context, f func(context.Context, *Request, ...grpc.CallOption) (*Reply, error), request *Request) (*Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	return f(ctx, request)
}

// callAll makes a call that has a stream of replies, within callMax.
func callAll[Request, Reply any](ctx context.Context, f func(context.Context, *Request, ...grpc.CallOption) (grpc.ServerStreamingClient[Reply], error), request *Request) (replies []*Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	stream, err := f(ctx, request)
	for err == nil {
		var reply *Reply
		if reply, err = stream.Recv(); err == nil {
			replies = append(replies, reply)
		}
	}
	if errors.Is(err, io.EOF) {
		return replies, nil
	}
	return nil, err
}

// browse returns the lines of a list. It returns errAgain if the list is older than an event, which
// happens when a context has moved to another manager.
func (r *reader) browse(ctx context.Context, request *api.BrowseRequest) (lines []*api.Line, err error) {
	request.Local, request.Purpose = true, incidental
	pieces, err := callAll(ctx, r.control.Browse, request)
	for _, piece := range pieces {
		if piece.GetIndex() < r.index {
			return nil, errAgain
		}
		lines = append(lines, piece.GetLines()...)
	}
	return lines, err
}

// idsMax is the most IDs in a filter. A manager compares each of them with each record.
const idsMax = 200

// byID returns a filter for the records with the IDs, or nil if there are too many.
func byID(ids map[string]bool) []*api.Filter {
	if len(ids) > idsMax {
		return nil
	}
	return []*api.Filter{{Key: "id", Values: slices.Collect(maps.Keys(ids))}}
}

// list returns the records of a kind that has no streamed list.
func list[R any](ctx context.Context, r *reader, kind api.Kind, of func(*api.Object) R, references ...string) (records []R, err error) {
	reply, err := call(ctx, r.control.List, &api.ListRequest{Kind: kind, References: references, Local: true, Purpose: incidental})
	for _, o := range reply.GetObjects() {
		records = append(records, of(o))
	}
	return records, err
}

// listOf is like list for what belongs to the owners, such as the exposures of nodes. It asks in
// batches that fit into a reply, and skips owners that are gone.
func listOf[R any](ctx context.Context, r *reader, kind api.Kind, of func(*api.Object) R, owners []string, batch int) (all []R, err error) {
	for some := range slices.Chunk(owners, batch) {
		records, err := list(ctx, r, kind, of, some...)
		switch code := warden.CodeOf(api.FromError(err)); {
		case err == nil, code == warden.CodeNotFound && len(some) == 1:
		case len(some) > 1 && (code == warden.CodeNotFound || code == warden.CodeTooLarge):
			if records, err = listOf(ctx, r, kind, of, some, (len(some)+1)/2); err != nil {
				return nil, err
			}
		default:
			return nil, err
		}
		all = append(all, records...)
	}
	return all, nil
}

// confirm returns once the manager has every change that the leader has committed. It asks for a
// short list that is not local.
func (r *reader) confirm(ctx context.Context) error {
	_, err := callAll(ctx, r.control.Browse, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Whole: true, Reference: r.me.GetNodeId(), Purpose: incidental})
	return err
}

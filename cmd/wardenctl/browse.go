package main

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden/api"
)

// lines is a filtered and sorted list that arrives in pieces. An error ends the sequence, which can
// be read only once.
type lines struct {
	outdated  bool // some task in the list, or of a listed service, is yet to be replaced
	addressed bool // some task of the first piece has an address
	warnings  []string
	pieces    iter.Seq2[[]*api.Line, error]
}

// warn prints the manager's warnings about the list.
func (l *lines) warn(c *cli) {
	for _, text := range l.warnings {
		c.warn("%s", text)
	}
}

// rows converts each line into a row.
func (l *lines) rows(of func(*api.Line) row) iter.Seq2[[]row, error] {
	return func(yield func([]row, error) bool) {
		for piece, err := range l.pieces {
			rows := make([]row, len(piece))
			for i, line := range piece {
				rows[i] = of(line)
			}
			if !yield(rows, err) {
				return
			}
		}
	}
}

// only leaves out the lines for which keep is false.
func (l *lines) only(keep func(*api.Line) bool) *lines {
	kept := *l
	kept.pieces = func(yield func([]*api.Line, error) bool) {
		for piece, err := range l.pieces {
			if !yield(slices.DeleteFunc(slices.Clone(piece), func(line *api.Line) bool { return !keep(line) }), err) {
				return
			}
		}
	}
	return &kept
}

// each yields the lines one by one.
func (l *lines) each() iter.Seq2[*api.Line, error] {
	return func(yield func(*api.Line, error) bool) {
		for piece, err := range l.pieces {
			if err != nil {
				yield(nil, err)
				return
			}
			for _, line := range piece {
				if !yield(line, nil) {
					return
				}
			}
		}
	}
}

// browse requests a list and returns once the first piece has arrived. It keeps only one piece in
// memory at a time.
func (d *daemon) browse(ctx context.Context, r *api.BrowseRequest) (*lines, error) {
	wait, cancel := context.WithCancelCause(ctx)
	stream, err := d.control.Browse(wait, r)
	next := func() (*api.BrowseReply, error) {
		if d.patience > 0 {
			defer time.AfterFunc(d.patience, func() { cancel(context.DeadlineExceeded) }).Stop()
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
		if st, _ := status.FromError(err); st.Code() == codes.Unimplemented && len(st.Details()) == 0 {
			return d.browseOld(ctx, r)
		}
		return nil, err
	}
	found := &lines{outdated: first.GetOutdated(), addressed: addressed(first.GetLines()), warnings: first.GetWarnings()}
	found.pieces = func(yield func([]*api.Line, error) bool) {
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

// allLines returns a whole list.
func (d *daemon) allLines(ctx context.Context, r *api.BrowseRequest) (all []*api.Line, err error) {
	found, err := d.browse(ctx, r)
	if err != nil {
		return nil, err
	}
	for line, err := range found.each() {
		if err != nil {
			return nil, err
		}
		all = append(all, line)
	}
	return all, nil
}

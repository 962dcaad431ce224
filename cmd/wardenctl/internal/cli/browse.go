package cli

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
)

// Lines is a filtered and sorted list that arrives in pieces. An error ends the sequence, which can
// be read only once.
type Lines struct {
	Outdated  bool // some task in the list, or of a listed service, is yet to be replaced
	Addressed bool // some task of the first piece has an address
	warnings  []string
	pieces    iter.Seq2[[]*api.Line, error]
}

// Warn prints the manager's warnings about the list.
func (l *Lines) Warn(c *Run) {
	for _, text := range l.warnings {
		c.Warn("%s", text)
	}
}

// Rows converts each line into a row.
func (l *Lines) Rows(of func(*api.Line) ui.Row) iter.Seq2[[]ui.Row, error] {
	return func(yield func([]ui.Row, error) bool) {
		for piece, err := range l.pieces {
			rows := make([]ui.Row, len(piece))
			for i, line := range piece {
				rows[i] = of(line)
			}
			if !yield(rows, err) {
				return
			}
		}
	}
}

// Only leaves out the lines for which keep is false.
func (l *Lines) Only(keep func(*api.Line) bool) *Lines {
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

// Each yields the lines one by one.
func (l *Lines) Each() iter.Seq2[*api.Line, error] {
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

// Browse requests a list and returns once the first piece has arrived. It keeps only one piece in
// memory at a time.
func (d *Daemon) Browse(ctx context.Context, r *api.BrowseRequest) (*Lines, error) {
	wait, cancel := context.WithCancelCause(ctx)
	stream, err := d.Control.Browse(wait, r)
	next := func() (*api.BrowseReply, error) {
		if d.Patience > 0 {
			defer time.AfterFunc(d.Patience, func() { cancel(context.DeadlineExceeded) }).Stop()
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
		if UnknownCall(err) {
			return d.browseOld(ctx, r)
		}
		return nil, err
	}
	found := &Lines{Outdated: first.GetOutdated(), Addressed: addressed(first.GetLines()), warnings: first.GetWarnings()}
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

// AllLines returns a whole list.
func (d *Daemon) AllLines(ctx context.Context, r *api.BrowseRequest) (all []*api.Line, err error) {
	found, err := d.Browse(ctx, r)
	if err != nil {
		return nil, err
	}
	for line, err := range found.Each() {
		if err != nil {
			return nil, err
		}
		all = append(all, line)
	}
	return all, nil
}

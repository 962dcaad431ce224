package cli

import (
	"context"
	"iter"
	"slices"

	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/clients/browse"
)

// Lines is a list that a command prints.
type Lines browse.List

// Warn prints the manager's warnings about the list.
func (l *Lines) Warn(c *Run) { c.WarnAll(l.Warnings) }

// Rows converts each line into a row.
func (l *Lines) Rows(of func(*api.Line) ui.Row) iter.Seq2[[]ui.Row, error] {
	return func(yield func([]ui.Row, error) bool) {
		for piece, err := range l.Pieces {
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
	kept.Pieces = func(yield func([]*api.Line, error) bool) {
		for piece, err := range l.Pieces {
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
		for piece, err := range l.Pieces {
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
	found, err := browse.Open(ctx, d.Control, r, d.Patience)
	return (*Lines)(found), err
}

// EachLine requests a list and yields its lines. An error ends the sequence.
func (d *Daemon) EachLine(ctx context.Context, r *api.BrowseRequest) iter.Seq2[*api.Line, error] {
	found, err := d.Browse(ctx, r)
	if err != nil {
		return func(yield func(*api.Line, error) bool) { yield(nil, err) }
	}
	return found.Each()
}

// AllLines returns a whole list.
func (d *Daemon) AllLines(ctx context.Context, r *api.BrowseRequest) (all []*api.Line, err error) {
	for line, err := range d.EachLine(ctx, r) {
		if err != nil {
			return nil, err
		}
		all = append(all, line)
	}
	return all, nil
}

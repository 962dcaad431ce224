package auditlog

import (
	"context"
	"errors"
	"fmt"

	"warden"
	"warden/audit"
)

// Range selects records. All bounds are inclusive, and 0 leaves a bound open.
type Range struct {
	From, To uint64
	// The times only let Scan skip blocks, so the caller still has to test each record.
	SinceNs, UntilNs int64
}

// excludes reports whether no time between minNs and maxNs is in the range.
func (r Range) excludes(minNs, maxNs int64) bool {
	return r.SinceNs != 0 && maxNs < r.SinceNs || r.UntilNs != 0 && minNs > r.UntilNs
}

// Scan calls fn for the records of r in ascending order, up to the Size at the time of the call.
// The line has no line feed. fn may keep the line, which keeps its whole block in memory. Scan
// holds no lock while fn runs. A Scan that continues where another has ended does not search.
//
// Scan stops at the first record that it cannot supply. It returns:
//   - CodeNotFound if retention has removed the record;
//   - an error whose cause is a Gap if this manager lacks the record. The code is CodeCorrupt if
//     the gap is lost, and otherwise CodeUnavailable. A gap is skipped if the times of the adjacent
//     segments put it outside of r;
//   - CodeUnavailable if the record is not written yet, or after Close;
//   - the error of ctx, or the unchanged error of fn.
func (l *Log) Scan(ctx context.Context, r Range, fn func(number uint64, line []byte) error) error {
	const op = "reading the audit log"
	to := l.Size()
	if r.To != 0 {
		to = min(to, r.To)
	}
	from := r.From
	for {
		if r.From == 0 {
			from = max(from, l.First())
		}
		if from > to {
			return nil
		}
		s, end, err := l.locate(from, r)
		if err != nil {
			return warden.Wrap(op, err)
		}
		end = min(end, to)
		if s != nil && !r.excludes(s.MinNs, s.MaxNs) {
			err := l.blocks(ctx, s, from, end, func(b *block) (err error) {
				if !r.excludes(b.minNs, b.maxNs) {
					r.From = from // From now on a pruned record would be a hole in the result.
					err = b.each(from, end, fn)
				}
				from = b.last() + 1
				return err
			})
			if cause, ok := errors.AsType[unreadable](err); ok {
				return warden.Wrap(op, l.explain(ctx, s, from, cause))
			}
			if err != nil {
				return err
			}
		}
		from = end + 1
	}
}

// locate returns a copy of the segment that holds the record number, and the last readable record
// of that segment. For a gap that is outside of the times of r, it returns nil and the end of the
// gap.
func (l *Log) locate(number uint64, r Range) (_ *segment, end uint64, _ error) {
	l.disk.Lock()
	defer l.disk.Unlock()
	if !l.anchored {
		return nil, 0, errClosed("")
	}
	if first := l.First(); number < first {
		return nil, 0, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the record %d is older than the retention; the oldest record is %d", number, first),
			"start at a later record, or use an earlier export")
	}
	if number > l.written.Size() {
		if err := l.flush(); number > l.written.Size() {
			return nil, 0, l.unwritten(l.written.Size()+1, l.Size(), err)
		}
	}
	if s := l.holder(number); s != nil {
		copied := *s
		return &copied, s.good, nil
	}
	gap, i := Gap{From: number, To: l.written.Size()}, l.search(number)
	if i < len(l.segments) {
		gap.To = l.segments[i].first - 1
	}
	if r.SinceNs != 0 && i < len(l.segments) && l.segments[i].MinNs < r.SinceNs || r.UntilNs != 0 && i > 0 && l.segments[i-1].MinNs > r.UntilNs {
		return nil, gap.To, nil
	}
	for _, g := range l.Health().Gaps {
		if g.To == gap.To {
			gap = g
		}
	}
	return nil, 0, gap.err()
}

// err returns the gap as an error with a code and a hint.
func (g Gap) err() error {
	if g.Lost {
		return warden.Hint(warden.Recode(warden.CodeCorrupt, "", g),
			fmt.Sprintf("`wardenctl status` says what to do. To read the later records, use `wardenctl audit ls --since` or `wardenctl audit export --from %d`", g.To+1))
	}
	return warden.Hint(warden.Recode(warden.CodeUnavailable, "", g), "try again in a moment, or ask another manager")
}

// explain returns the error for a failed read of the record number in s. It checks the segment
// first, so that the damage is reported and mended.
func (l *Log) explain(ctx context.Context, s *segment, number uint64, cause unreadable) error {
	if err := l.checkSegment(ctx, s.first); err != nil {
		return err
	}
	if _, _, err := l.locate(number, Range{}); err != nil {
		return err
	}
	return warden.Hint(warden.Recode(warden.CodeUnavailable, segmentName(s.first), cause.error), "try again")
}

// TreeAt returns the tree over the first size records. size may be anything from First()-1 to
// Size(). TreeAt reads at most one segment. It returns CodeNotFound for a size that is too large,
// and otherwise the errors of Scan.
func (l *Log) TreeAt(size uint64) (audit.Tree, error) {
	op := fmt.Sprintf("computing the tree over %d audit records", size)
	if have := l.Size(); size > have {
		return audit.Tree{}, warden.Errorf(warden.CodeNotFound, op, "this manager has only %d records", have)
	}
	l.disk.Lock()
	if size > l.written.Size() {
		_ = l.flush() // locate reports the failure.
	}
	tree, known := l.knownTree(size)
	l.disk.Unlock()
	if known {
		return tree, nil
	}
	s, _, err := l.locate(max(size, min(size+1, l.First())), Range{})
	if err == nil {
		tree, err = l.treeIn(context.Background(), s, size)
	}
	if cause, ok := errors.AsType[unreadable](err); ok {
		err = l.explain(context.Background(), s, max(size, l.First()), cause)
	}
	return tree, warden.Wrap(op, err)
}

// knownTree returns the tree of the given size if no read is needed for it. The caller holds
// l.disk.
func (l *Log) knownTree(size uint64) (audit.Tree, bool) {
	switch size {
	case 0:
		return audit.Tree{}, true
	case l.floor.Size():
		return l.floor, true
	case l.written.Size():
		return l.written, true
	}
	if s := l.named(size + 1); s != nil {
		tree, err := s.start()
		return tree, err == nil
	}
	return audit.Tree{}, false
}

// treeIn extends the tree at the start of s to the given size. After an error it returns the tree
// over the records that it could read.
func (l *Log) treeIn(ctx context.Context, s *segment, size uint64) (audit.Tree, error) {
	tree, err := s.start()
	if err != nil || tree.Size() >= size {
		return tree, err
	}
	err = l.blocks(ctx, s, s.first, size, func(b *block) error { b.grow(&tree, size); return nil })
	return tree, err
}

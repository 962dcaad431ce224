package auditlog

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"syscall"

	"warden"
)

// Check reads every segment, authenticates its blocks, and compares the tree over its records with
// the tree at the start of the next segment. The newest segment is compared with the state. Records
// that fail become a Gap, and a file that was put back closes its gap.
//
// Check returns nil if this manager has every record from First to Size. Otherwise it returns the
// error that Scan gives for the first missing record. The cost is that of a full Scan plus hashing.
func (l *Log) Check(ctx context.Context) error {
	const op = "checking the audit log"
	select {
	case l.checking <- struct{}{}:
		defer func() { <-l.checking }()
	case <-ctx.Done():
		return warden.Wrap(op, ctx.Err())
	}
	firsts, err := l.candidates()
	if err != nil {
		return warden.Wrap(op, err)
	}
	for _, first := range slices.Backward(firsts) {
		if err := l.checkSegment(ctx, first); err != nil {
			return warden.Wrap(op, err)
		}
	}
	l.disk.Lock()
	defer l.disk.Unlock()
	size := l.Size()
	l.sweepDue = true
	err = l.flush()
	if gaps := l.Health().Gaps; len(gaps) > 0 {
		return warden.Wrap(op, gaps[0].err())
	}
	if l.written.Size() < size {
		return warden.Wrap(op, l.unwritten(l.written.Size()+1, size, err))
	}
	return nil
}

// candidates returns the first records of all known segments and of all files, in ascending order.
func (l *Log) candidates() (firsts []uint64, _ error) {
	l.disk.Lock()
	defer l.disk.Unlock()
	if !l.anchored {
		return nil, errClosed("")
	}
	_ = l.flush() // Check reports the failure at its end.
	for _, s := range l.segments {
		firsts = append(firsts, s.first)
	}
	names, _ := l.cfg.Files.List() // If the directory cannot be read, neither can the segments.
	for _, name := range names {
		if first, ok := parseName(name); ok {
			firsts = append(firsts, first)
		}
	}
	slices.Sort(firsts)
	return slices.Compact(firsts), nil
}

// checkSegment reads one segment and updates how much of it is readable. It reads without a lock,
// and starts again if the log was cut or mended meanwhile.
func (l *Log) checkSegment(ctx context.Context, first uint64) error {
	l.disk.Lock()
	defer l.disk.Unlock()
	for l.anchored {
		changes, known := l.changes, l.named(first)
		s := l.current(first)
		if s == nil {
			return nil
		}
		end := min(s.Last, l.written.Size())
		if i := l.search(first); i < len(l.segments) {
			end = min(end, l.segments[i].first-1)
		}
		want, comparable := l.knownTree(end)
		l.disk.Unlock()
		tree, err := l.treeIn(ctx, s, end)
		l.disk.Lock()
		cause, failed := errors.AsType[unreadable](err)
		switch {
		case err != nil && (!failed || exhausted(cause.error)):
			return err
		case changes != l.changes || known != l.named(first):
			continue
		}
		s.good = tree.Size()
		if err == nil && comparable && tree != want {
			s.good, err = first-1, damaged("its records do not lead to the tree that follows them")
		}
		switch {
		case known != nil && err != nil && s.good < known.good:
			l.lose(known, s.good, err)
		case s.good >= first && (known == nil || s.good > known.good):
			l.cfg.Logger.Info("a segment of the audit log is readable again", "file", segmentName(first))
			l.put(s)
			l.report()
		}
		return nil
	}
	return errClosed("")
}

// exhausted reports whether err is a lack of resources, which says nothing about a file.
func exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// current returns a copy of the best description of a file, or nil if the file is of no use. If the
// header on disk is damaged and the segment is known, the next sweep restores the header from
// memory. The caller holds l.disk.
func (l *Log) current(first uint64) *segment {
	known := l.named(first)
	if known == nil {
		if l.cutDue || first > l.written.Size() || l.holder(first) != nil {
			return nil
		}
		s, _ := l.load(first)
		return s
	}
	// If a gap follows the segment, the file may have more records than it had when it was loaded.
	if !l.cutDue && known.Last < l.written.Size() && l.holder(known.Last+1) == nil {
		if s, err := l.load(first); err == nil && s.Last > known.Last {
			return s
		}
	}
	s, err := l.readSegment(first)
	if warden.CodeOf(err) == warden.CodeCorrupt || err == nil && (s.dirty || !bytes.Equal(s.Key, known.Key)) {
		known.dirty = true
		if known == l.active {
			_ = l.roll() // A failure rewinds the log or leaves the segment dirty.
		}
	}
	copied := *known
	return &copied
}

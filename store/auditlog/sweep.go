package auditlog

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// The functions in this file maintain the list of segments and the directory. Their callers hold
// l.disk.

// search returns the index of the first segment that starts after the record number.
func (l *Log) search(number uint64) int {
	i, _ := slices.BinarySearchFunc(l.segments, number+1, func(s *segment, n uint64) int { return cmp.Compare(s.first, n) })
	return i
}

// holder returns the segment in which the record number is readable, or nil.
func (l *Log) holder(number uint64) *segment {
	if i := l.search(number); i > 0 && l.segments[i-1].good >= number {
		return l.segments[i-1]
	}
	return nil
}

// named returns the segment that starts with the record first, or nil.
func (l *Log) named(first uint64) *segment {
	if i := l.search(first); i > 0 && l.segments[i-1].first == first {
		return l.segments[i-1]
	}
	return nil
}

// put adds a segment, or replaces the segment with the same name. If two segments overlap, the
// later one counts, because it was fetched to replace the damaged end of the earlier one.
func (l *Log) put(s *segment) {
	l.forget(l.named(s.first))
	if s.good < s.first {
		return
	}
	i := l.search(s.first)
	if i > 0 {
		l.segments[i-1].good = min(l.segments[i-1].good, s.first-1)
	}
	if i < len(l.segments) {
		s.good = min(s.good, l.segments[i].first-1)
	}
	l.segments = slices.Insert(l.segments, i, s)
}

func (l *Log) forget(s *segment) {
	l.segments = slices.DeleteFunc(l.segments, func(other *segment) bool { return other == s })
}

// lose notes that the records of s after the number good cannot be read. The file stays.
func (l *Log) lose(s *segment, good uint64, why error) {
	if l.named(s.first) != s || good >= s.good {
		return
	}
	l.cfg.Logger.Warn("a segment of the audit log is damaged", "file", segmentName(s.first), "from", good+1, "to", s.good, "error", why)
	inRaftLog := s == l.active || s.good > l.floor.Size()
	if s.good = good; good < s.first {
		l.forget(s)
	}
	if inRaftLog {
		l.rewind()
	}
	l.report()
}

// sweep rewrites the headers that are out of date and deletes the files that the log does not need.
// It only logs a failure, and the next Check tries again.
func (l *Log) sweep() {
	first := l.First()
	if !l.sweepDue && l.swept == first {
		return
	}
	l.sweepDue, l.swept = false, first
	err := l.removeUnneeded(first)
	for _, s := range slices.Clone(l.segments) {
		if s.dirty && s != l.active && l.named(s.first) == s {
			err = errors.Join(err, l.finish(s))
		}
	}
	if err != nil {
		l.cfg.Logger.Warn("failed to tidy the files of the audit log", "error", err)
	}
}

// removeUnneeded deletes the segments that end before the record first, the damaged files whose
// records were fetched again, and the leftovers of a crash.
func (l *Log) removeUnneeded(first uint64) error {
	names, err := l.cfg.Files.List()
	next := l.written.Size() + 1 // no record of the file has this number or a higher one
	for _, name := range slices.Backward(names) {
		start, isSegment := parseName(name)
		unneeded := false
		switch s := l.named(start); {
		case !isSegment:
			if strings.HasSuffix(name, tmpSuffix) && l.fetching.TryLock() {
				err = errors.Join(err, l.remove(name))
				l.fetching.Unlock()
			}
			continue
		case s == nil:
			unneeded = next <= first || l.holder(start) != nil
		case s != l.active && min(next, s.Last+1) <= first:
			unneeded = true
			l.forget(s)
		}
		if next = min(next, start); unneeded {
			err = errors.Join(err, l.remove(name))
		}
	}
	return err
}

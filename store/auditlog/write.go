package auditlog

import (
	"cmp"
	"errors"
	"os"
	"slices"

	"warden"
	"warden/audit"
	"warden/internal/chans"
)

// Reset makes the log end with tree, which is the tree of a snapshot. It cuts off later records,
// and earlier records that this manager lacks become a Gap. first is the oldest record to keep.
// Reset and Append must not be called concurrently.
func (l *Log) Reset(tree audit.Tree, first uint64) {
	l.disk.Lock()
	defer l.disk.Unlock()
	_ = l.flush() // The records that cannot be written become part of the gap.
	l.anchored, l.floor = true, tree
	l.mu.Lock()
	l.first = max(first, 1)
	l.resize(tree.Size())
	l.mu.Unlock()
	l.rewind()
	l.report()
}

// Append queues the records of one command, which continue the log. first is the oldest record to
// keep from now on. Append does I/O only if the queue is full and the disk works. If the disk
// fails, Append drops the records that do not fit, and the writer gets them from Config.Replay.
func (l *Log) Append(lines [][]byte, first uint64) {
	first = max(first, 1)
	l.mu.Lock()
	if len(lines) == 0 && first == l.first {
		l.mu.Unlock()
		return
	}
	if l.waiting < l.cfg.QueueBytes && l.queued == l.size {
		for _, line := range lines {
			l.enqueue(line)
		}
	}
	l.first = first
	l.resize(l.size + uint64(len(lines)))
	drain := l.waiting >= l.cfg.QueueBytes && l.health.Failure == nil
	l.mu.Unlock()
	if drain {
		_ = l.Flush() // Health reports the error.
	}
	chans.Notify(l.wake)
}

// enqueue adds the record queued+1 to the queue. The caller holds l.mu.
func (l *Log) enqueue(line []byte) {
	head, _ := audit.Peek(line) // The apply writes no malformed line.
	ns := head.TimeNs
	n := len(l.queue)
	if n == 0 || !l.queue[n-1].takes(ns, l.cfg.SegmentBytes) {
		b := new(block)
		if last := len(l.spare) - 1; last >= 0 {
			*b, l.spare = l.spare[last], l.spare[:last]
		}
		b.first = l.queued + 1
		l.queue = append(l.queue, b)
		n++
	}
	l.queue[n-1].add(line, ns)
	l.queued++
	l.waiting += len(line) + 1
}

// takes reports whether the block has room for a record with the time ns.
func (b *block) takes(ns int64, segmentBytes int) bool {
	return len(b.lines) < min(blockBytes, segmentBytes) && withinSpan(min(b.minNs, ns), max(b.maxNs, ns))
}

func withinSpan(minNs, maxNs int64) bool { return uint64(maxNs-minNs) <= uint64(segmentSpan) }

// writeLoop writes the queue, and retries after a failure. Close ends it.
func (l *Log) writeLoop() {
	for {
		select {
		case <-l.closed.Done():
			return
		case <-l.wake:
		}
		if !warden.Sleep(l.closed, gatherFor) {
			return
		}
		for l.catchUp() != nil {
			if !warden.Sleep(l.closed, retryAfter) {
				return
			}
		}
	}
}

// errRewound ends a write or a replay whose records do not continue the log any more.
var errRewound = errors.New("the log was cut meanwhile")

// catchUp writes the queue, and then the records that were dropped.
func (l *Log) catchUp() error {
	if err := l.Flush(); err != nil || !l.behind() {
		return err
	}
	err := l.cfg.Replay(l.closed, func(line []byte) error {
		head, _ := audit.Peek(line)
		number := head.Number
		l.mu.Lock()
		skipped := number > l.queued+1 && l.queued < l.size
		if number == l.queued+1 && number <= l.size {
			l.enqueue(line)
		}
		full := l.waiting >= l.cfg.QueueBytes
		l.mu.Unlock()
		switch {
		case skipped:
			return errRewound
		case full:
			return l.Flush()
		}
		return nil
	})
	if err = cmp.Or(err, l.Flush()); err == nil && l.behind() {
		err = errRewound
	}
	if err != nil && err != errRewound && l.closed.Err() == nil {
		l.fail(err)
	}
	return err
}

// behind reports whether records were dropped that are not in the queue again.
func (l *Log) behind() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.queued < l.size
}

// Flush writes the queued records without syncing them, and deletes the files that the log does not
// need any more. The log does the same by itself after a short delay.
func (l *Log) Flush() error {
	l.disk.Lock()
	defer l.disk.Unlock()
	return l.flush()
}

// flush is Flush for a caller that holds l.disk.
func (l *Log) flush() error {
	if !l.anchored {
		return nil
	}
	err := l.completeCut()
	if err == nil {
		err = l.writeQueue()
	}
	// The sweep runs after a failure too, because it may free the space that the write needs.
	l.sweep()
	if err == errRewound {
		err = nil // The writer catches up.
	}
	if err != nil || !l.behind() {
		l.fail(err)
	}
	l.report()
	return err
}

func (l *Log) writeQueue() error {
	// The queue is taken as a whole, so that Append does not change a block while it is written.
	l.mu.Lock()
	queue := l.queue
	l.queue = nil
	l.mu.Unlock()
	changes := l.changes
	for i, b := range queue {
		err := l.writeBlock(b)
		l.mu.Lock()
		if err == nil {
			l.waiting -= len(b.lines)
			if len(l.spare) < sparesMax {
				l.spare = append(l.spare, b.emptied())
			}
		} else if l.changes == changes { // Otherwise the failure has rewound the log.
			l.queue = append(queue[i:], l.queue...)
		}
		l.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) writeBlock(b *block) (err error) {
	if s := l.active; s != nil && s.Last >= s.first &&
		(l.offset-headerBytes >= int64(l.cfg.SegmentBytes) || !withinSpan(min(s.MinNs, b.minNs), max(s.MaxNs, b.maxNs))) {
		if err := l.roll(); err != nil {
			return err
		}
	}
	if l.cutDue {
		return errRewound
	}
	if l.active == nil {
		if err := l.create(); err != nil {
			return err
		}
	}
	// After a failed write, the next attempt overwrites the part that has reached the file.
	if l.offset, err = l.active.write(l.file, l.offset, b); err == nil {
		b.grow(&l.written, b.last())
	}
	return err
}

// create starts a new active segment.
func (l *Log) create() error {
	s, err := newSegment(&l.written)
	if err != nil {
		return err
	}
	const tmp = "new" + tmpSuffix
	f, err := l.cfg.Files.Open(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	if err := l.publish(f, tmp, s.first, header{Key: s.Key, Start: s.Start}); err != nil {
		f.Close()
		_ = l.remove(tmp) // The next attempt replaces a file that remains.
		return err
	}
	l.segments = append(l.segments, s)
	l.active, l.file, l.offset = s, f, headerBytes
	return nil
}

// roll syncs and finishes the active segment.
func (l *Log) roll() error {
	s := l.active
	if err := l.syncActive(); err != nil {
		return err
	}
	l.release()
	if s.Last < s.first {
		l.forget(s)
		return l.remove(segmentName(s.first))
	}
	s.trim = true
	if err := l.finish(s); err != nil {
		l.sweepDue = true
		return err
	}
	return nil
}

// syncActive syncs the active segment. A failed sync may have discarded the data, and a second sync
// would not report that. The log therefore rewinds and writes the records again.
func (l *Log) syncActive() error {
	if l.active == nil {
		return nil
	}
	err := l.file.Sync()
	if err != nil {
		l.rewind()
	}
	return err
}

// release stops appending to the active segment.
func (l *Log) release() {
	if l.active != nil {
		l.file.Close()
		l.active.dirty, l.sweepDue = true, true
		l.active, l.file = nil, nil
	}
}

// rewind cuts the log back to l.floor, at first only in memory. The writer then gets the later
// records from Config.Replay. The caller holds l.disk.
func (l *Log) rewind() {
	l.release()
	end := l.floor.Size()
	// A segment is empty if its first block could not be written.
	l.segments = slices.DeleteFunc(l.segments, func(s *segment) bool { return s.first > end || s.Last < s.first })
	if n := len(l.segments); n > 0 {
		if s := l.segments[n-1]; s.Last > end || s.Last == end && s.dirty {
			s.Last, s.good, s.dirty, s.trim, s.endUnknown = end, min(s.good, end), true, true, false
		}
	}
	l.written, l.cutDue, l.sweepDue = l.floor, true, true
	l.changes++
	l.mu.Lock()
	l.queue, l.waiting, l.queued = nil, 0, end
	l.mu.Unlock()
	chans.Notify(l.wake)
}

// completeCut makes the last rewind durable. No record may be written until then, because the
// records that were cut off can belong to another history.
func (l *Log) completeCut() error {
	if !l.cutDue {
		return nil
	}
	names, err := l.cfg.Files.List()
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(names) {
		if first, ok := parseName(name); ok && first > l.written.Size() {
			if err := l.remove(name); err != nil {
				return err
			}
		}
	}
	if n := len(l.segments); n > 0 && l.segments[n-1].trim {
		if err := l.finish(l.segments[n-1]); err != nil {
			return err
		}
	}
	l.cutDue = false
	return nil
}

// Sync makes the records up to tree durable. tree is the tree of a snapshot that is about to be
// taken. If Sync fails, the snapshot must not be taken, because the raft log is then the only
// source of some records. A Gap before the previous snapshot does not make Sync fail.
func (l *Log) Sync(tree audit.Tree) error {
	const op = "syncing the audit log"
	l.disk.Lock()
	defer l.disk.Unlock()
	if !l.anchored {
		return errClosed(op)
	}
	if tree.Size() <= l.floor.Size() {
		return nil
	}
	err := l.flush()
	// Writes to a deleted file succeed, so the files of the new records are looked up by name.
	for _, s := range slices.Clone(l.segments) {
		if s.good <= l.floor.Size() {
			continue
		}
		if f, err := l.cfg.Files.Open(segmentName(s.first), os.O_RDONLY); err == nil {
			f.Close()
		} else if errors.Is(err, os.ErrNotExist) {
			l.lose(s, s.first-1, err)
		}
	}
	if l.written.Size() < tree.Size() {
		return warden.Wrap(op, l.unwritten(l.written.Size()+1, tree.Size(), err))
	}
	if err := l.syncActive(); err != nil {
		l.fail(err)
		return warden.Wrap(op, err)
	}
	l.floor = tree
	return nil
}

// unwritten returns the error for records that are still only in the raft log. cause may be nil.
func (l *Log) unwritten(from, to uint64, cause error) error {
	if cause = cmp.Or(cause, l.Health().Failure); cause == nil {
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager is still writing %s", records(from, to)), "try again in a moment")
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager cannot write %s: %w", records(from, to), cause),
		"no record is lost. `wardenctl status` on this manager says what to do")
}

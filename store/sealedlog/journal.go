package sealedlog

import (
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"warden"
)

const (
	// journalFormat is the first format with a journal. Older builds would miss its entries.
	journalFormat = 4
	// moveAfter is how long entries stay in the journal before they are moved to log.db. It is
	// short, because the loss of the journal's last entries cannot be told from a torn write.
	moveAfter = time.Second
)

// journal makes an append durable with one sync, whereas bbolt needs two. The journal supports only
// appends, and every other write goes to log.db. Each transaction on log.db first moves the
// journal's entries into log.db and starts a new epoch, in which the journal is empty.
type journal struct {
	// tail is nil if log.db has all entries. Readers check it first, without a lock.
	tail atomic.Pointer[tail]

	// mu guards the fields below. It is held across each write to the journal or to log.db, and is
	// locked after Log.mu.
	mu     sync.Mutex
	file   *os.File // nil if this log has no journal
	epoch  uint64   // the epoch that is stored in log.db
	offset int      // file offset of the next frame
	// next is the index that the next frame begins with. While it is 0, appends go to log.db. It is
	// 0 in an empty log, after Open, and after a failed write, which may be partly on disk.
	next  uint64
	timer *time.Timer // moves the tail to log.db after moveAfter
	// buffer is reused by sealFrame. It is a pointer, so that the type Log stays comparable.
	buffer *[]byte
}

// tail holds the entries that are only in the journal, sealed in the same way as in log.db. A tail
// is replaced, never modified.
type tail struct {
	first  uint64
	values [][]byte
}

func (t *tail) last() uint64 { return t.first + uint64(len(t.values)) - 1 }

// number is the inverse of logKey. It returns 0 if b is missing or is not 8 bytes long.
func number(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

// position returns the epoch of log.db and its last index.
func (l *Log) position() (epoch, last uint64, err error) {
	err = l.viewHeld("reading "+l.path, func(tx *bbolt.Tx) error {
		k, _ := tx.Bucket(bucketLog).Cursor().Last()
		epoch, last = number(tx.Bucket(bucketHeader).Get(keyEpoch)), number(k)
		return nil
	})
	return epoch, last, err
}

// openJournal reads and syncs the journal, and returns the number of its entries. It writes
// nothing. Errors: CodeCorrupt, CodeInternal.
func (l *Log) openJournal() (entries int, err error) {
	j, path := &l.journal, l.journalPath()
	j.mu.Lock()
	defer j.mu.Unlock()
	epoch, last, err := l.position()
	if err != nil {
		return 0, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOFOLLOW, 0)
	switch missing := errors.Is(err, os.ErrNotExist); {
	case missing && epoch == 0:
		return 0, nil
	case missing:
		return 0, corrupt(path, "the file is missing")
	case err != nil:
		return 0, warden.Recode(warden.CodeInternal, "opening "+path, err)
	}
	values, err := l.readFrames(f, epoch)
	if err != nil || epoch == 0 {
		f.Close()
		return 0, err
	}
	j.file, j.epoch = f, epoch
	for i, v := range values {
		if l.openEntry(last+1+uint64(i), v, &raft.Log{}) != nil {
			return 0, corrupt(path, "its entries do not continue those of %s", logFile)
		}
	}
	if err := f.Sync(); err != nil { // the comment on settle explains this sync
		return 0, warden.Recode(warden.CodeInternal, "syncing "+path, err)
	}
	if len(values) > 0 {
		l.extendTail(last+1, values)
	}
	return len(values), nil
}

// beginJournal creates the journal if the log has none. Appends use it after the next transaction.
// A failure is only logged, because the log also works without a journal, just more slowly. The
// caller holds l.mu.
func (l *Log) beginJournal() {
	j := &l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.file != nil || l.closing.Load() {
		return
	}
	var err error
	if j.file, err = createJournal(l.journalPath()); err != nil {
		l.logger.Warn("failed to create the journal of the raft log; writes are slower without it", "path", l.journalPath(), "error", err)
	}
}

// appendJournal tries to append the values to the journal, and reports whether they are on disk.
// The caller holds l.mu.
func (l *Log) appendJournal(first uint64, values [][]byte) bool {
	j := &l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	if first != j.next || l.broken.Load() {
		return false
	}
	j.next = 0
	frame, err := l.sealFrame(j.epoch, j.offset, values)
	if frame == nil && err == nil {
		return false
	}
	if err == nil {
		err = writeFrame(j.file, frame, j.offset)
	}
	if err != nil {
		l.logger.Warn("failed to write to the journal of the raft log", "path", l.journalPath(), "error", err)
		return false
	}
	j.offset, j.next = j.offset+len(frame), first+uint64(len(values))
	l.extendTail(first, values)
	return true
}

// extendTail makes the entries of a frame visible to readers, and schedules their move to log.db.
// The caller holds journal.mu.
func (l *Log) extendTail(first uint64, values [][]byte) {
	j := &l.journal
	if t := j.tail.Load(); t != nil {
		j.tail.Store(&tail{t.first, append(t.values, values...)})
		return
	}
	j.tail.Store(&tail{first, values})
	var warn sync.Once
	j.timer = time.AfterFunc(moveAfter, func() {
		l.mu.RLock()
		defer l.mu.RUnlock()
		if l.closing.Load() || l.broken.Load() || j.tail.Load() == nil {
			return
		}
		if err := l.move(); err != nil {
			warn.Do(func() { l.logger.Warn("kept entries in the journal", "error", err) })
			j.mu.Lock()
			defer j.mu.Unlock()
			j.timer.Reset(moveAfter)
		}
	})
}

// move moves all entries from the journal into log.db. The caller holds l.mu.
func (l *Log) move() error {
	return l.update("moving log entries to "+l.path, func(*bbolt.Tx) error { return nil })
}

// update runs f in a write transaction, after moving the journal's entries into log.db in the same
// transaction. The caller holds l.mu.
func (l *Log) update(op string, f func(*bbolt.Tx) error) error {
	j := &l.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	j.next = 0
	t := j.tail.Load()
	err := l.transact(op, func(tx *bbolt.Tx) (err error) {
		if j.file != nil {
			err = tx.Bucket(bucketHeader).Put(keyEpoch, logKey(j.epoch+1))
		}
		if err == nil && t != nil {
			err = putEntries(tx.Bucket(bucketLog), t.first, t.values)
		}
		if err != nil {
			return err
		}
		return f(tx)
	})
	// Read the epoch back even after an error, because bbolt keeps a transaction whose last sync
	// has failed.
	epoch, last, unreadable := l.position()
	if unreadable != nil || epoch == j.epoch {
		return err
	}
	j.epoch, j.offset = epoch, 0
	if t != nil {
		j.tail.Store(nil)
		j.timer.Stop()
	}
	if err == nil && last > 0 {
		j.next = last + 1
	}
	return err
}

// updateUpTo is like update, for an f that changes no entry above index. If the disk is too full to
// move the journal's entries, updateUpTo runs f without moving them. This matters because raft
// exits the process if it cannot store its term, and because a compaction frees space. The caller
// holds l.mu.
func (l *Log) updateUpTo(index uint64, op string, f func(*bbolt.Tx) error) error {
	err := l.update(op, f)
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	// The journal's frames continue from the last entry of log.db, so f must not touch that entry.
	if t := l.journal.tail.Load(); err != nil && t != nil && index < t.first-1 {
		return l.transact(op, f)
	}
	return err
}

// wipeJournal moves the journal's entries into log.db and overwrites the journal with zeros. The
// caller holds l.mu exclusively.
func (l *Log) wipeJournal() error {
	if l.journal.file == nil {
		return nil
	}
	if err := l.move(); err != nil {
		return err
	}
	return warden.Recode(warden.CodeInternal, "wiping "+l.journalPath(), overwrite(l.journal.file))
}

// closeJournal moves the journal's entries into log.db, if there is room, and closes the journal.
// The caller holds l.mu exclusively.
func (l *Log) closeJournal() {
	j := &l.journal
	if j.tail.Load() != nil {
		j.timer.Stop()
		if err := l.move(); err != nil {
			l.logger.Warn("kept entries in the journal", "error", err)
		}
	}
	j.tail.Store(nil)
	if j.next = 0; j.file != nil {
		j.file.Close() // the error is ignored, because every frame is already synced
	}
}

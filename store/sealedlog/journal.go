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
	// moveAfter is how long entries stay in the journal alone. There, the loss of the last ones looks like a torn write.
	moveAfter = time.Second
)

// journal takes appends with one sync, where bbolt needs two. A transaction on log.db first moves the journal's entries there, and begins the
// next epoch, in which the journal is empty. So the journal knows nothing but appends, and whatever it cannot take goes to log.db.
type journal struct {
	tail atomic.Pointer[tail] // nil: log.db has all entries. Readers look here first, and take no lock

	mu     sync.Mutex // guards the rest; held across each write to either file, inside Log.mu
	file   *os.File   // nil: this log has no journal
	epoch  uint64     // as log.db has it
	offset int        // of the next frame
	// next is the index that the next frame begins with. While it is 0, appends go to log.db. It is 0 in an empty log, after Open,
	// and after a failed write, which may be partly on disk.
	next  uint64
	timer *time.Timer // moves the tail
}

// tail is the entries that only the journal has, sealed as for log.db. It is replaced, never changed.
type tail struct {
	first  uint64
	values [][]byte
}

func (t *tail) last() uint64 { return t.first + uint64(len(t.values)) - 1 }

// number is the inverse of logKey; 0 for a key or value that is not there.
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

// openJournal reads and syncs the journal, and returns the number of its entries. It writes nothing. Errors: CodeCorrupt, CodeInternal.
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
	if err := f.Sync(); err != nil { // see settle
		return 0, warden.Recode(warden.CodeInternal, "syncing "+path, err)
	}
	if len(values) > 0 {
		l.extendTail(last+1, values)
	}
	return len(values), nil
}

// beginJournal gives the log a journal from its next transaction on, if it has none. Without one it only works more slowly. l.mu is held.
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

// appendJournal reports whether it has stored the values on disk. l.mu is held.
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

// extendTail shows readers the entries of a frame, and schedules their move. journal.mu is held.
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

// move empties the journal into log.db. l.mu is held.
func (l *Log) move() error {
	return l.update("moving log entries to "+l.path, func(*bbolt.Tx) error { return nil })
}

// update runs f in a transaction that writes, and in which log.db has all entries. l.mu is held.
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
	epoch, last, unreadable := l.position() // bbolt goes on from a transaction whose last sync has failed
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

// updateUpTo is update for an f that changes no entry above index. If a full disk has no room for the journal's entries, f runs without their move:
// raft ends the process if it cannot store its term, and a compaction makes room. l.mu is held.
func (l *Log) updateUpTo(index uint64, op string, f func(*bbolt.Tx) error) error {
	err := l.update(op, f)
	l.journal.mu.Lock()
	defer l.journal.mu.Unlock()
	if t := l.journal.tail.Load(); err != nil && t != nil && index < t.first-1 { // the frames follow the last entry of log.db, which must stay
		return l.transact(op, f)
	}
	return err
}

// wipeJournal empties the journal into log.db and overwrites it. l.mu is held exclusively.
func (l *Log) wipeJournal() error {
	if l.journal.file == nil {
		return nil
	}
	if err := l.move(); err != nil {
		return err
	}
	return warden.Recode(warden.CodeInternal, "wiping "+l.journalPath(), overwrite(l.journal.file))
}

// closeJournal leaves all entries in log.db, if that has room. l.mu is held exclusively.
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
		j.file.Close() // all that it has is synced
	}
}

package sealedlog

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"warden"
)

// logFile is the name of the bbolt file in the raft directory.
const logFile = "log.db"

// The file has three buckets. The header bucket holds the file's owner (both in the clear and
// sealed), the journal's epoch and the sealed extent. The log bucket maps each index to a term and
// a sealed record. The stable bucket maps names to sealed values.
var (
	bucketHeader = []byte("header")
	bucketLog    = []byte("log")
	bucketStable = []byte("stable")
	keyClear     = []byte("clear")
	keySealed    = []byte("sealed")
	keyEpoch     = []byte("epoch")
	keyExtent    = []byte("extent")
)

// logFill is the fill ratio for the pages of the log bucket. Pages are filled completely, because
// entries are only appended and never grow.
const logFill = 1.0

// errNotFound is returned for a stable value that was never set. raft v1.8 compares the error's
// text, so the text must not change.
var errNotFound = errors.New("not found")

// Log is the sealed log and the stable values of one manager. It is a raft.LogStore,
// raft.MonotonicLogStore and raft.StableStore. All methods are safe for concurrent use.
type Log struct {
	path   string
	owner  owner
	sealer Sealer
	logger *slog.Logger
	format atomic.Int32 // the format in the file's header; see Require
	// broken is set after guard has caught a fault. bbolt may then hold its locks forever, so it is
	// not called again.
	broken atomic.Bool

	// mu guards db and file. Writers hold it shared from before they seal a record until the record
	// is written. Reseal holds it exclusively to swap the file, and so cannot miss a record that
	// was sealed under an older key.
	mu   sync.RWMutex
	db   *bbolt.DB
	file *os.File // the file that db has open

	journal journal

	resealing sync.Mutex // held across Reseal
	// rewound is the lowest index that was replaced, or deleted from the end of the log, since
	// Reseal last checked.
	rewound atomic.Uint64
	closing atomic.Bool // set by Close to abort Reseal
}

var (
	_ raft.LogStore          = (*Log)(nil)
	_ raft.MonotonicLogStore = (*Log)(nil)
	_ raft.StableStore       = (*Log)(nil)
	_ io.Closer              = (*Log)(nil)
)

// Open opens dir/log.db, and creates the file and dir if they do not exist. It reads and
// authenticates the whole file in one pass, so that damage is reported before raft acts on partial
// state. A directory belongs to one node. The caller closes the Log after shutting down raft.
//
// Open returns CodeCorrupt, CodeForeign or CodeUnsupported with the file's name and a hint. It
// returns CodeInUse if another process has the file open.
func Open(dir, clusterID, nodeID string, s Sealer, logger *slog.Logger) (*Log, error) {
	l := &Log{path: filepath.Join(dir, logFile), owner: owner{Format: format, Cluster: clusterID, Node: nodeID}, sealer: s, logger: logger}
	l.format.Store(format)
	if err := makeDir(dir); err != nil {
		return nil, err
	}
	switch _, err := os.Lstat(l.path); {
	case errors.Is(err, os.ErrNotExist):
		if err := l.create(); err != nil {
			return nil, err
		}
		logger.Info("created raft log", "path", l.path)
	case err != nil:
		return nil, warden.Recode(warden.CodeInternal, "opening "+l.path, err)
	}
	start := time.Now()
	entries, err := l.open()
	if err == nil {
		err = l.settle()
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	// This process holds the lock on log.db, so no other process can be writing the copy.
	if err := os.Remove(l.path + resealSuffix); err == nil {
		logger.Info("removed the copy that an interrupted resealing left", "path", l.path+resealSuffix)
	} else if !errors.Is(err, os.ErrNotExist) {
		l.Close()
		return nil, warden.Recode(warden.CodeInternal, "removing the copy that an interrupted resealing left", err)
	}
	more, err := l.openJournal()
	if err != nil {
		l.Close()
		return nil, err
	}
	logger.Info("opened raft log", "path", l.path, "entries", entries+more, "took", time.Since(start))
	return l, nil
}

// settle syncs the log to disk. A process that was killed before its sync leaves entries that can
// be read but that a power loss could still remove. The leader relies on every entry that this log
// reports.
func (l *Log) settle() error {
	return errors.Join(warden.Recode(warden.CodeInternal, "syncing "+l.path, l.file.Sync()), syncDir(filepath.Dir(l.path)))
}

// create builds an empty log under a temporary name and renames it, so that log.db is either
// complete or missing. A log.db of zero bytes can thus be treated as damage, and is not mistaken
// for a new node that has never voted.
func (l *Log) create() error {
	const op = "creating raft log"
	tmp := l.path + ".tmp"
	// A journal may be left over if the removal of an earlier log was interrupted.
	for _, left := range []string{tmp, l.journalPath()} {
		err := os.Remove(left)
		if err == nil {
			err = syncDir(filepath.Dir(left))
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	db, err := bbolt.Open(tmp, 0o600, &bbolt.Options{Timeout: time.Second})
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer db.Close()
	_, err = l.initialise(db)
	if err := errors.Join(err, db.Sync(), db.Close()); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	if err := os.Rename(tmp, l.path); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	return syncDir(filepath.Dir(l.path))
}

// initialise creates the buckets, the header and the extent in an empty file. It returns the sealed
// header.
func (l *Log) initialise(db *bbolt.DB) (sealed []byte, err error) {
	clear, err := l.header()
	if err != nil {
		return nil, err
	}
	if sealed, err = l.sealer.Seal(clear, l.owner.aad("header")); err != nil {
		return nil, err
	}
	return sealed, db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{bucketHeader, bucketLog, bucketStable} {
			if _, err := tx.CreateBucket(name); err != nil {
				return err
			}
		}
		h := tx.Bucket(bucketHeader)
		return errors.Join(h.Put(keyClear, clear), h.Put(keySealed, sealed), l.putExtent(tx))
	})
}

// header returns the plaintext header, which names the file's owner and its current format.
func (l *Log) header() ([]byte, error) {
	o := l.owner
	o.Format = int(l.format.Load())
	return json.Marshal(o)
}

// Require records in the file's header that its entries need the rules of the given apply version.
// From then on, a build that does not know this version refuses the file with an explanation.
// Require never lowers the version. It leaves the sealed header unchanged, because Stale uses that
// header to tell under which key the file was created.
//
// From version journalFormat on, Require also creates the journal. After a disk error, Require may
// be called again.
func (l *Log) Require(version uint32) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	err := l.raiseFormat(version)
	if err == nil && version >= journalFormat {
		l.beginJournal()
	}
	return err
}

func (l *Log) raiseFormat(version uint32) error {
	old := l.format.Load()
	if int32(version) <= old {
		return nil
	}
	// The format is stored before the transaction, so that a copy that Reseal finishes after the
	// transaction has the new format too.
	l.format.Store(int32(version))
	clear, err := l.header()
	if err == nil {
		err = l.updateUpTo(0, "raising the format of "+l.path, func(tx *bbolt.Tx) error { return tx.Bucket(bucketHeader).Put(keyClear, clear) })
	}
	if err != nil {
		l.format.Store(old)
	}
	return err
}

// boltOptions returns the options for opening log.db.
func boltOptions(open func(path string, flag int, mode os.FileMode) (*os.File, error)) *bbolt.Options {
	return &bbolt.Options{Timeout: time.Second, FreelistType: bbolt.FreelistMapType, NoStatistics: true, OpenFile: open}
}

// open opens the existing file and scans it. It returns the number of log entries.
func (l *Log) open() (entries int, err error) {
	err = l.guard(func() error {
		db, err := bbolt.Open(l.path, 0o600, boltOptions(func(path string, flag int, mode os.FileMode) (f *os.File, err error) {
			l.file, err = openBoltFile(path, flag, mode)
			return l.file, err
		}))
		if err != nil {
			return err
		}
		l.db = db
		return db.View(func(tx *bbolt.Tx) (err error) {
			entries, err = l.scan(tx)
			return err
		})
	})
	return entries, l.explain("opening "+l.path, err)
}

// scan authenticates the header, every stable value and every log entry, and checks that no entry
// is missing in between.
func (l *Log) scan(tx *bbolt.Tx) (entries int, err error) {
	header, log, stable := tx.Bucket(bucketHeader), tx.Bucket(bucketLog), tx.Bucket(bucketStable)
	if header == nil || log == nil || stable == nil {
		return 0, corrupt(l.path, "part of it is missing")
	}
	clear := header.Get(keyClear)
	format, err := l.owner.check(l.path, clear)
	if err != nil {
		return 0, err
	}
	made, err := l.sealer.Open(header.Get(keySealed), l.owner.aad("header"))
	if err == nil {
		_, err = l.owner.check(l.path, made)
	}
	l.format.Store(int32(format))
	if want, herr := l.header(); err != nil || herr != nil || !bytes.Equal(clear, want) {
		return 0, corrupt(l.path, "its header does not authenticate under this manager's key")
	}
	if err := stable.ForEach(func(k, v []byte) error {
		_, err := l.openStable(k, v)
		return err
	}); err != nil {
		return 0, err
	}
	var last uint64
	err = log.ForEach(func(k, v []byte) error {
		var e raft.Log
		if len(k) != 8 {
			return corrupt(l.path, "a log key has %d bytes", len(k))
		}
		index := binary.BigEndian.Uint64(k)
		if entries > 0 && index != last+1 {
			return corrupt(l.path, "log entries %d to %d are missing", last+1, index-1)
		}
		entries, last = entries+1, index
		return l.openEntry(index, v, &e)
	})
	if err != nil {
		return 0, err
	}
	want, err := l.sealer.Open(header.Get(keyExtent), l.owner.aad("extent"))
	if err != nil {
		return 0, corrupt(l.path, "the record of its extent does not authenticate under this manager's key")
	}
	got, err := extent(tx)
	if err != nil {
		return 0, err
	}
	// The epoch must be a valid number, because a longer value could imitate the indexes in the
	// extent.
	if epoch := header.Get(keyEpoch); !bytes.Equal(got, want) || epoch != nil && number(epoch) == 0 {
		return 0, corrupt(l.path, "log entries are missing at an end, or a stable value is missing or old")
	}
	return entries, nil
}

// extent returns a summary of the whole file: the first and last index of the log, the journal's
// epoch, and a hash over the names and sealed bytes of the few stable values. Each transaction
// seals and stores the new extent, so that Open detects a truncated log or a lost vote.
func extent(tx *bbolt.Tx) ([]byte, error) {
	var b []byte
	c := tx.Bucket(bucketLog).Cursor()
	// First is checked before Last is called, because in bbolt v1.5 Last loops forever if this
	// transaction has emptied all pages.
	if k, _ := c.First(); k != nil {
		b = append(b, k...)
		k, _ = c.Last()
		b = append(b, k...)
	}
	b = append(b, tx.Bucket(bucketHeader).Get(keyEpoch)...)
	sum := sha256.New()
	err := tx.Bucket(bucketStable).ForEach(func(k, v []byte) error {
		for _, s := range [][]byte{k, v} {
			sum.Write(binary.BigEndian.AppendUint64(nil, uint64(len(s))))
			sum.Write(s)
		}
		return nil
	})
	return sum.Sum(b), err
}

func (l *Log) putExtent(tx *bbolt.Tx) error {
	b, err := extent(tx)
	if err != nil {
		return err
	}
	sealed, err := l.sealer.Seal(b, l.owner.aad("extent"))
	if err != nil {
		return err
	}
	return tx.Bucket(bucketHeader).Put(keyExtent, sealed)
}

// Close aborts a running Reseal and closes the file. Further calls of Close do nothing, and the
// other methods return errors.
func (l *Log) Close() error {
	l.closing.Store(true)
	l.resealing.Lock()
	defer l.resealing.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closeJournal()
	if l.broken.Load() || l.db == nil {
		if l.file != nil {
			// Closing releases the file lock. The memory mapping stays until the process exits.
			l.file.Close()
		}
		return nil
	}
	return warden.Recode(warden.CodeInternal, "closing "+l.path, l.db.Close())
}

// IsMonotonic tells raft that this log allows no gaps, so that raft empties the log after it has
// installed a snapshot.
func (l *Log) IsMonotonic() bool { return true }

// FirstIndex returns the lowest index in the log, 0 if it is empty.
func (l *Log) FirstIndex() (uint64, error) { return l.end((*bbolt.Cursor).First) }

// LastIndex returns the highest index in the log, 0 if it is empty.
func (l *Log) LastIndex() (uint64, error) {
	if t := l.journal.tail.Load(); t != nil {
		return t.last(), nil
	}
	return l.end((*bbolt.Cursor).Last)
}

func (l *Log) end(to func(*bbolt.Cursor) ([]byte, []byte)) (index uint64, err error) {
	err = l.view("reading "+l.path, func(tx *bbolt.Tx) error {
		if k, _ := to(tx.Bucket(bucketLog).Cursor()); k != nil {
			index = binary.BigEndian.Uint64(k)
		}
		return nil
	})
	return index, err
}

// GetLog fills out with the entry at index. It returns CodeCorrupt for a damaged entry. For a
// missing entry it returns raft.ErrLogNotFound unwrapped, because raft compares the error.
func (l *Log) GetLog(index uint64, out *raft.Log) error {
	if t := l.journal.tail.Load(); t != nil && index >= t.first && index <= t.last() {
		return l.openEntry(index, t.values[index-t.first], out)
	}
	found := false
	err := l.view("reading "+l.path, func(tx *bbolt.Tx) error {
		v := tx.Bucket(bucketLog).Get(logKey(index))
		if found = v != nil; !found {
			return nil
		}
		return l.openEntry(index, v, out)
	})
	if err == nil && !found {
		return raft.ErrLogNotFound
	}
	return err
}

// StoreLog stores one entry as StoreLogs does.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs atomically stores entries with consecutive indexes, and returns when they are on disk.
// Afterwards the log ends with the last of these entries and has no gap:
//   - Existing entries at or above the first index are replaced. raft writes there only if it
//     believes that the log ends earlier, which happens when a write that reported failure did
//     reach the disk.
//   - If there would be a gap before the new entries, all earlier entries are dropped. raft leaves
//     a gap only if a snapshot covers them, which happens after a crash between installing the
//     snapshot and emptying the log.
//
// StoreLogs returns CodeInternal if the indexes are not consecutive or the disk fails.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	op := "storing log entries in " + l.path
	l.mu.RLock()
	defer l.mu.RUnlock()
	first := entries[0].Index
	values := make([][]byte, len(entries))
	for i, e := range entries {
		if e.Index != first+uint64(i) || e.Index == 0 {
			return warden.Errorf(warden.CodeInternal, op, "entry %d does not follow entry %d", e.Index, first+uint64(i)-1)
		}
		var err error
		if values[i], err = l.sealEntry(e); err != nil {
			return warden.Recode(warden.CodeInternal, op, err)
		}
	}
	if l.appendJournal(first, values) {
		return nil
	}
	replaced := false
	defer func() {
		if replaced {
			l.markRewound(first)
		}
	}()
	return l.update(op, func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketLog)
		if last, _ := b.Cursor().Last(); last != nil {
			switch last := binary.BigEndian.Uint64(last); {
			case last >= first:
				replaced = true
				if err := deleteRange(b, first, last); err != nil {
					return err
				}
			case last+1 < first:
				if err := deleteRange(b, 0, last); err != nil {
					return err
				}
			}
		}
		return putEntries(b, first, values)
	})
}

func putEntries(b *bbolt.Bucket, first uint64, values [][]byte) error {
	b.FillPercent = logFill
	for i, v := range values {
		if err := b.Put(logKey(first+uint64(i)), v); err != nil {
			return err
		}
	}
	return nil
}

// DeleteRange deletes the entries from index low to high, inclusive. raft deletes only at either
// end of the log, so a range in the middle is refused with CodeInternal.
func (l *Log) DeleteRange(low, high uint64) error {
	op := "deleting log entries in " + l.path
	l.mu.RLock()
	defer l.mu.RUnlock()
	atEnd := false
	defer func() {
		if atEnd {
			l.markRewound(low)
		}
	}()
	return l.updateUpTo(high, op, func(tx *bbolt.Tx) error {
		b := tx.Bucket(bucketLog)
		first, _ := b.Cursor().First()
		last, _ := b.Cursor().Last()
		atEnd = last != nil && high >= binary.BigEndian.Uint64(last)
		if first != nil && low > binary.BigEndian.Uint64(first) && high < binary.BigEndian.Uint64(last) {
			return warden.Errorf(warden.CodeInternal, op, "entries %d to %d lie in the middle of the log", low, high)
		}
		return deleteRange(b, low, high)
	})
}

// deleteRange deletes the entries from low to high, inclusive. It collects the keys first, because
// a bbolt cursor may skip a key after a deletion.
func deleteRange(b *bbolt.Bucket, low, high uint64) error {
	var keys [][]byte
	c := b.Cursor()
	for k, _ := c.Seek(logKey(low)); k != nil && binary.BigEndian.Uint64(k) <= high; k, _ = c.Next() {
		keys = append(keys, bytes.Clone(k))
	}
	for _, k := range keys {
		if err := b.Delete(k); err != nil {
			return err
		}
	}
	return nil
}

// Set stores a stable value and returns when it is on disk.
func (l *Log) Set(key, val []byte) error {
	op := "storing a stable value in " + l.path
	l.mu.RLock()
	defer l.mu.RUnlock()
	sealed, err := l.sealer.Seal(val, l.owner.aad("stable", key))
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	return l.updateUpTo(0, op, func(tx *bbolt.Tx) error { return tx.Bucket(bucketStable).Put(key, sealed) })
}

// Get returns a stable value. If the value was never set, the error has the text "not found", which
// raft checks for. A damaged value yields CodeCorrupt.
func (l *Log) Get(key []byte) (val []byte, err error) {
	found := false
	err = l.view("reading "+l.path, func(tx *bbolt.Tx) (err error) {
		v := tx.Bucket(bucketStable).Get(key)
		if found = v != nil; found {
			val, err = l.openStable(key, v)
		}
		return err
	})
	if err == nil && !found {
		return nil, errNotFound
	}
	return val, err
}

// SetUint64 stores val in 8 bytes, big-endian, as Set does.
func (l *Log) SetUint64(key []byte, val uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

// GetUint64 is the inverse of SetUint64. It returns the errors of Get, and CodeCorrupt if the value
// is not 8 bytes long.
func (l *Log) GetUint64(key []byte) (uint64, error) {
	v, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, corrupt(l.path, "stable value %.64q is not a number", key)
	}
	return binary.BigEndian.Uint64(v), nil
}

func logKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

func (l *Log) entryAAD(index, term uint64) []byte {
	return l.owner.aad("log", logKey(index), binary.BigEndian.AppendUint64(nil, term))
}

// sealEntry returns the stored form of an entry: its term in the clear, followed by the sealed
// record. openEntry is its inverse.
func (l *Log) sealEntry(e *raft.Log) ([]byte, error) {
	sealed, err := l.sealer.Seal(FormatRecord(e), l.entryAAD(e.Index, e.Term))
	if err != nil {
		return nil, err
	}
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, 8+len(sealed)), e.Term), sealed...), nil
}

// openEntry authenticates and decodes v, the stored form of the entry at index, into out. Errors:
// CodeCorrupt.
func (l *Log) openEntry(index uint64, v []byte, out *raft.Log) error {
	if len(v) < 8 {
		return corrupt(l.path, "log entry %d is cut short", index)
	}
	term := binary.BigEndian.Uint64(v)
	b, err := l.sealer.Open(v[8:], l.entryAAD(index, term))
	if err != nil {
		return corrupt(l.path, "log entry %d does not authenticate under this manager's key: it was changed or moved", index)
	}
	var e raft.Log
	if err := ParseRecord(b, &e); err != nil {
		return corrupt(l.path, "log entry %d: %w", index, err)
	}
	if e.Index != index || e.Term != term {
		return corrupt(l.path, "log entry %d contains entry %d of term %d", index, e.Index, e.Term)
	}
	*out = e
	return nil
}

// openStable authenticates and decrypts v, the stable value stored under key. Errors: CodeCorrupt.
func (l *Log) openStable(key, v []byte) ([]byte, error) {
	b, err := l.sealer.Open(v, l.owner.aad("stable", key))
	if err != nil {
		return nil, corrupt(l.path, "stable value %.64q does not authenticate under this manager's key: it was changed or moved", key)
	}
	return b, nil
}

// view runs f in a read transaction. The caller must not hold mu.
func (l *Log) view(op string, f func(*bbolt.Tx) error) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.viewHeld(op, f)
}

// viewHeld is like view, but the caller holds mu.
func (l *Log) viewHeld(op string, f func(*bbolt.Tx) error) error {
	return l.explain(op, l.guard(func() error { return l.db.View(f) }))
}

// transact runs f in a write transaction and updates the extent. The caller holds mu and
// journal.mu.
func (l *Log) transact(op string, f func(*bbolt.Tx) error) error {
	return l.explain(op, l.guard(func() error {
		return l.db.Update(func(tx *bbolt.Tx) error {
			if err := f(tx); err != nil {
				return err
			}
			return l.putExtent(tx)
		})
	}))
}

// explain adds an error code to err if it has none. A fault that guard caught gets CodeCorrupt, and
// any other error gets CodeInternal.
func (l *Log) explain(op string, err error) error {
	if _, ok := errors.AsType[*warden.Error](err); ok || err == nil {
		return err
	}
	if _, ok := errors.AsType[fault](err); ok {
		return warden.Hint(warden.Recode(warden.CodeCorrupt, op, err), hintCorrupt)
	}
	return warden.Recode(warden.CodeInternal, op, err)
}

// fault is a panic or a memory fault that guard caught.
type fault string

func (f fault) Error() string { return string(f) }

// guard runs f, and turns a panic in bbolt or a memory fault in the mapped file into an error.
// Because Open checks the file, this should only happen if the file shrinks while it is open or the
// disk cannot read a page.
func (l *Log) guard(f func() error) error {
	if l.broken.Load() {
		return fault("the file is unusable after an earlier failure; see the first error")
	}
	caught, err := catch(f)
	if caught {
		l.broken.Store(true)
	}
	return err
}

// catch runs f and returns its panic as an error.
func catch(f func() error) (caught bool, err error) {
	old := debug.SetPanicOnFault(true) // affects only this goroutine
	defer debug.SetPanicOnFault(old)
	defer func() {
		if r := recover(); r != nil {
			caught, err = true, fault(fmt.Sprintf("its pages are malformed or unreadable: %v", r))
		}
	}()
	return false, f()
}

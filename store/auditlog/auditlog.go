// Package auditlog keeps a manager's copy of the audit log on disk, in sealed segment files.
//
// Package store/state decides what gets a record, package audit defines the records and their tree,
// and package store calls Reset, Append and Sync. Readers use Scan and TreeAt.
//
// The raft log is the write-ahead log of this package. Append only queues records. Sync makes them
// durable before a snapshot lets raft forget their commands. After a start, Reset cuts the log back
// to the snapshot, and raft's replay appends the remaining records again.
//
// Invariants:
//   - Every record up to the newest snapshot is on disk or is reported as a Gap. Every later record
//     can be derived from the raft log.
//   - A record from another manager is stored only if it leads to a tree that this manager has.
//   - Each segment has its own key, which the Sealer seals and binds to the cluster, the node and
//     the file name. The files reveal only the numbers of records and the sizes of blocks.
//   - Only the process that created a segment appends to it.
//   - A fault of the audit log's files never stops a manager, and is never hidden: see Health.
//   - Memory holds about a kilobyte for each segment and a bounded queue.
//
// The package trusts the Sealer's keys and the trees that Reset and Sync receive. It trusts neither
// the files nor other managers.
package auditlog

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"warden"
	"warden/audit"
	"warden/store/sealedlog"
)

const (
	// segmentBytesDefault and segmentSpan bound a segment. Retention deletes only whole segments,
	// so a record outlasts its retention by at most segmentSpan.
	segmentBytesDefault = 16 << 20
	segmentSpan         = 24 * time.Hour
	queueBytesDefault   = 4 << 20
	// gatherFor is how long records wait in the queue, so that a burst shares a block.
	gatherFor  = 50 * time.Millisecond
	retryAfter = time.Second // after a failed write
	sparesMax  = 8
)

// Config holds the settings of a Log.
type Config struct {
	ClusterID, NodeID string
	Files             Files
	Sealer            sealedlog.Sealer // may be nil if Files is in memory
	Logger            *slog.Logger     // may be nil
	// Replay derives the records after the newest snapshot from the raft log again, and passes each
	// to add in order. It returns nil once it has passed every record that Append has received. The
	// log calls Replay after it had to drop records or has lost them.
	Replay func(ctx context.Context, add func(line []byte) error) error
	// SegmentBytes is the size at which a new segment starts, and QueueBytes bounds the records
	// that wait for the disk. Only tests set them.
	SegmentBytes, QueueBytes int
}

// Log is one manager's copy of the audit log. It is safe for concurrent use.
type Log struct {
	cfg      Config
	wake     chan struct{} // holds one token while the writer has work
	gapFound chan struct{} // holds one token while Maintain has work
	closed   context.Context
	stop     func()
	writer   sync.WaitGroup
	checking chan struct{} // holds one token during a Check
	fetching sync.Mutex    // held during a Fetch

	// disk guards the fields below, and is held across all writes to published files. Take it
	// before mu.
	disk     sync.Mutex
	segments []*segment // in ascending order, without overlap of their readable records
	active   *segment   // the last segment while records are appended to it, or nil
	file     File       // the file of active
	offset   int64      // the end of the last block in file
	anchored bool       // Reset was called
	written  audit.Tree // ends with the last record that has left the queue
	floor    audit.Tree // the tree of the last Sync or Reset; the raft log has all later records
	cutDue   bool       // files after the record written.Size() may exist
	sweepDue bool       // files may exist that the log does not need
	swept    uint64     // the value of first at the last sweep
	changes  uint64     // counts the cuts and the fetched segments

	// mu guards the fields below. It is never held across I/O.
	mu    sync.Mutex
	first uint64 // see First
	size  uint64 // see Size
	// queued is the last record in queue, or written.Size() if queue is empty. It is below size if
	// records were dropped.
	queued  uint64
	queue   []*block
	spare   []block       // up to sparesMax empty blocks, whose memory the queue uses again
	waiting int           // the bytes in queue
	grown   chan struct{} // closed when size grows; nil if nobody waits
	health  Health
}

// Open reads the headers of the segments. The log stays empty and changes no file until Reset is
// called. Open cannot fail, because a file that it cannot read only causes a Gap. The caller must
// call Close.
func Open(cfg Config) *Log {
	if cfg.Sealer == nil {
		cfg.Sealer = unsealed{}
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.SegmentBytes = cmp.Or(cfg.SegmentBytes, segmentBytesDefault)
	cfg.QueueBytes = cmp.Or(cfg.QueueBytes, queueBytesDefault)
	l := &Log{cfg: cfg, first: 1, wake: make(chan struct{}, 1), gapFound: make(chan struct{}, 1), checking: make(chan struct{}, 1)}
	l.closed, l.stop = context.WithCancel(context.Background())
	names, err := cfg.Files.List()
	if err != nil {
		cfg.Logger.Error("failed to list the segments of the audit log", "error", err)
	}
	for _, name := range names {
		first, ok := parseName(name)
		if !ok {
			continue
		}
		if s, err := l.load(first); err != nil {
			cfg.Logger.Warn("a segment of the audit log is damaged", "file", name, "error", err)
		} else {
			l.put(s)
		}
	}
	l.writer.Go(l.writeLoop)
	return l
}

// load reads the header of a segment. If the segment was never finished, load also reads the blocks
// to find its end.
func (l *Log) load(first uint64) (*segment, error) {
	s, err := l.readSegment(first)
	if err != nil || s.Last != 0 {
		return s, err
	}
	s.Last, s.good, s.MinNs, s.MaxNs, s.dirty = first-1, first-1, math.MaxInt64, math.MinInt64, true
	// The read always ends with an error. The end of the file and a torn block both count as
	// damage.
	err = l.blocks(context.Background(), s, first, math.MaxUint64, func(b *block) error { s.include(b); return nil })
	cause, _ := errors.AsType[unreadable](err)
	s.endUnknown = warden.CodeOf(cause.error) != warden.CodeCorrupt
	return s, nil
}

// unsealed is the Sealer of a log in memory.
type unsealed struct{}

func (unsealed) Seal(plaintext, _ []byte) ([]byte, error) { return plaintext, nil }
func (unsealed) Open(sealed, _ []byte) ([]byte, error)    { return sealed, nil }

// Close stops the writer and closes the files. Records that Sync has not covered may be lost, and
// the next start derives them from the raft log.
func (l *Log) Close() {
	l.stop()
	l.writer.Wait()
	l.disk.Lock()
	defer l.disk.Unlock()
	_ = l.flush()
	l.release()
	l.anchored = false
}

// First returns the number of the oldest record that is kept. It is Size()+1 if no record is kept.
func (l *Log) First() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first
}

// Size returns the number of the newest record that this manager has applied.
func (l *Log) Size() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.size
}

// Await blocks until Size has reached size. It returns the error of ctx, or CodeUnavailable after
// Close.
func (l *Log) Await(ctx context.Context, size uint64) error {
	const op = "waiting for the audit log"
	for {
		l.mu.Lock()
		if l.size >= size {
			l.mu.Unlock()
			return nil
		}
		if l.grown == nil {
			l.grown = make(chan struct{})
		}
		grown := l.grown
		l.mu.Unlock()
		select {
		case <-grown:
		case <-ctx.Done():
			return warden.Wrap(op, ctx.Err())
		case <-l.closed.Done():
			return errClosed(op)
		}
	}
}

// resize sets size and wakes the callers of Await. The caller holds l.mu.
func (l *Log) resize(size uint64) {
	l.size = size
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
}

func errClosed(op string) error {
	return warden.Errorf(warden.CodeUnavailable, op, "the manager is stopping")
}

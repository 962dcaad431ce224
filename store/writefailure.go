package store

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warden/internal/state/tally"
)

// watchedLogs times each write of log entries, and records the error of the last write. The raft
// library only logs such an error, although the failure makes a leader step down and a follower
// fall behind.
type watchedLogs struct {
	raft.LogStore
	took    *tally.Histogram
	failure *atomic.Pointer[error]
}

// IsMonotonic implements raft.MonotonicLogStore by asking the wrapped store.
func (l watchedLogs) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

// StoreLogs implements raft.LogStore.
func (l watchedLogs) StoreLogs(logs []*raft.Log) error {
	start := time.Now()
	err := l.LogStore.StoreLogs(logs)
	l.took.Observe(time.Since(start))
	l.failure.Store(&err)
	if err != nil {
		return failedWrite{err}
	}
	return nil
}

// failedWrite marks an error of the log's disk. A leader steps down after such an error.
type failedWrite struct{ error }

func (e failedWrite) Unwrap() error { return e.error }

// anotherMayLead reports whether err is a failed write of this leader, and the other voters are a
// majority without this one. The request may then succeed on the next leader.
func (s *Store) anotherMayLead(err error) bool {
	if _, ok := errors.AsType[failedWrite](err); !ok {
		return false
	}
	members, _ := s.Configuration() // Raft answers from memory, without an error.
	return voters(members) > 2
}

// WriteFailure returns the error of the last write to the log, or nil if that write succeeded. raft
// keeps retrying, so the error clears when the disk works again.
func (s *Store) WriteFailure() error {
	if err := s.writeFailure.Load(); err != nil {
		return *err
	}
	return nil
}

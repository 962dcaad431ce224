package store

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// watchedLogs records the error of the last write of log entries. raft only logs such an error,
// while a leader steps down and a follower falls behind.
type watchedLogs struct {
	*timedLogs
	failure *atomic.Pointer[error]
}

// StoreLogs implements raft.LogStore.
func (l watchedLogs) StoreLogs(logs []*raft.Log) error {
	err := l.timedLogs.StoreLogs(logs)
	l.failure.Store(&err)
	return err
}

// WriteFailure returns the error of the last write to the log, or nil if that write succeeded. raft
// keeps retrying, so the error clears when the disk works again.
func (s *Store) WriteFailure() error {
	if err := s.writeFailure.Load(); err != nil {
		return *err
	}
	return nil
}

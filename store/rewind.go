package store

import "warden/store/sealedlog"

// rewindable wraps the log to work around a fault in raft v1.8. When a new leader's entries
// conflict with the end of the log, raft first deletes the conflicting entries and then stores the
// new ones. If storing fails, for example on a full disk, raft believes that the deleted entries
// still exist and follows no leader until it is restarted (raft.go, appendEntries: "leaving
// r.getLastLog() in the wrong state"). rewindable therefore skips the deletion. The next StoreLogs
// replaces the end of the log in one atomic write.
type rewindable struct{ *sealedlog.Log }

// DeleteRange implements raft.LogStore. It deletes the beginning of the log or the whole log. It
// ignores a request to delete only the end, because the next StoreLogs overwrites those entries.
func (l rewindable) DeleteRange(low, high uint64) error {
	first, last, err := logRange(l)
	if err != nil {
		return err
	}
	if low > first && high >= last {
		return nil
	}
	return l.Log.DeleteRange(low, high)
}

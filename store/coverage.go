package store

import (
	"log/slog"
	"path/filepath"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store/sealedlog"
)

// keySnapshotIndex is the key of the stable value that holds the index of the last completed
// snapshot. An empty log has no other trace of the snapshot that replaced its entries. Older
// versions of Warden keep the value but do not raise it, so the value is only a lower bound.
var keySnapshotIndex = []byte("WardenSnapshotIndex")

// checkCoverage returns CodeCorrupt unless the newest snapshot and the log together hold every
// entry that this manager has stored. Each file is authenticated separately, so only this check
// notices that a whole snapshot is missing.
func checkCoverage(dir string, log *sealedlog.Log, snapshots *sealedlog.Snapshots) error {
	list, err := snapshots.List()
	if err != nil {
		return err
	}
	var covered uint64
	if len(list) > 0 {
		covered = list[0].Index
	}
	first, last, err := logRange(log)
	if err != nil {
		return err
	}
	// The value is 0 if it was never set. sealedlog.Open has already authenticated it.
	needed, _ := log.GetUint64(keySnapshotIndex)
	switch {
	case first > covered+1:
		needed = first - 1
	case max(covered, last) >= needed:
		return nil
	}
	return warden.Errorf(warden.CodeCorrupt, "opening "+filepath.Join(dir, "snapshots"),
		"a snapshot is missing: neither the log nor a snapshot has the entries %d to %d", covered+1, needed)
}

// notedSnapshots is a snapshot store that records the index of each completed snapshot in the log
// file.
type notedSnapshots struct {
	raft.SnapshotStore
	log    *sealedlog.Log
	logger *slog.Logger
}

// Create implements raft.SnapshotStore.
func (n notedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, cIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := n.SnapshotStore.Create(version, index, term, c, cIndex, t)
	if err != nil {
		return nil, err
	}
	return notedSink{sink, n, index}, nil
}

type notedSink struct {
	raft.SnapshotSink
	in    notedSnapshots
	index uint64
}

// Close completes the snapshot and then stores its index. If the index cannot be stored, Close
// still succeeds: raft compacts the log only after a successful snapshot, and a full disk needs the
// room.
func (s notedSink) Close() error {
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	if noted, _ := s.in.log.GetUint64(keySnapshotIndex); noted >= s.index {
		return nil
	}
	if err := s.in.log.SetUint64(keySnapshotIndex, s.index); err != nil {
		s.in.logger.Warn("failed to note a snapshot in the raft log", "index", s.index, "error", err)
	}
	return nil
}

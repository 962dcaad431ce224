package store

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"warden"
)

// At startup, a manager replays all entries after its last snapshot. raft decides when to take a
// snapshot only by the number of entries. Starting 90,000 tasks writes few entries, but replaying
// them takes many seconds. This file adds a snapshot after many record changes, and one at Close.
const (
	changesPerEntry     = 10   // this many record changes count as one entry
	lastSnapshotMin     = 1024 // Close takes a snapshot if the backlog is at least this large
	lastSnapshotTimeout = 2 * time.Second
)

// backlog measures what a restart would replay. entries is the number of entries after the last
// snapshot. weight is the number of their record changes, divided by changesPerEntry.
func (s *Store) backlog() (entries, weight uint64) {
	snapshot, _ := s.lastSnapshot()
	saved := s.machine.saved.Load()
	return max(s.raft.AppliedIndex(), snapshot) - snapshot, (s.machine.changed.Load() - saved) / changesPerEntry
}

// snapshotLoop takes a snapshot when the backlog's weight reaches the threshold. raft itself
// applies the threshold to the number of entries. The loop also takes a snapshot after a raise of
// the apply version, so that later starts replay nothing under the old rules. Close ends the loop.
func (s *Store) snapshotLoop() {
	threshold := s.raft.ReloadableConfig().SnapshotThreshold
	for {
		select {
		case <-s.done:
			return
		// The wait is random, as in raft, so that the managers do not all write at once.
		case <-time.After(warden.SnapshotInterval + rand.N(warden.SnapshotInterval)):
		}
		entries, weight := s.backlog()
		isHeavy, raised := entries < threshold && weight >= threshold, s.machine.raised.Swap(false)
		if !isHeavy && !raised {
			continue
		}
		// raft logs a failure, and the next round retries
		if err := s.saveBacklog(context.Background()); err != nil && raised {
			s.machine.raised.Store(true)
		}
	}
}

// lastSnapshotBeforeStop takes a snapshot if the backlog has reached lastSnapshotMin.
func (s *Store) lastSnapshotBeforeStop(ctx context.Context) {
	if entries, weight := s.backlog(); ctx.Err() != nil || max(entries, weight) < lastSnapshotMin {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastSnapshotTimeout)
	defer cancel()
	if err := s.saveBacklog(ctx); err != nil {
		s.logger.Warn("failed to take a snapshot before stopping", "error", err)
	}
}

// saveBacklog takes a snapshot, unless another call is already taking one.
func (s *Store) saveBacklog(ctx context.Context) error {
	if s.saving.Swap(true) {
		return nil
	}
	defer s.saving.Store(false)
	return s.ask(ctx, func() raft.Future { return s.raft.Snapshot() })
}

// countedSnapshot updates machine.saved after a successful write.
type countedSnapshot struct {
	*snapshot
	machine *machine
	changed uint64 // machine.changed when the snapshot was taken
}

// Persist implements raft.FSMSnapshot.
func (s countedSnapshot) Persist(sink raft.SnapshotSink) error {
	err := s.snapshot.Persist(sink)
	if err == nil && s.changed > s.machine.saved.Load() { // Restore may have raised saved
		s.machine.saved.Store(s.changed)
	}
	return err
}

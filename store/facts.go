package store

import (
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warden/api"
	"warden/internal/state/tally"
)

// counts holds the statistics that Facts reports.
type counts struct {
	appends, commits tally.Histogram
	leaderChanges    atomic.Uint64

	mu         sync.Mutex // guards the fields below; held while snapshots are listed
	leader     string     // ID of the last known leader
	snapshot   uint64     // index of the snapshot that was taken at snapshotNS
	snapshotNS int64
}

// sawLeader counts a change of the leader. id is empty while no leader is known.
func (c *counts) sawLeader(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id != "" && id != c.leader {
		c.leader = id
		c.leaderChanges.Add(1)
	}
}

// Facts returns raft's statistics on this manager. It reads some counters and the sizes of the
// files. It lists the snapshots only once after each new snapshot. It holds no lock that applying
// or proposing needs.
func (s *Store) Facts() *api.RaftFacts {
	leader := s.Leader()
	f := &api.RaftFacts{
		Term: s.Term(), LeaderKnown: leader != "", Leading: s.IsLeader(), LeaderChanges: s.counts.leaderChanges.Load(),
		LastIndex: s.raft.LastIndex(), CommitIndex: s.CommitIndex(), AppliedIndex: s.AppliedIndex(),
		Append: s.counts.appends.Read(), Commit: s.counts.commits.Read(),
	}
	if members, err := s.Configuration(); err == nil {
		f.Voters = uint64(voters(members))
		f.Nonvoters = uint64(len(members)) - f.Voters
	}
	if first, last, err := logRange(s.stores.Logs); err == nil && first > 0 && last >= first {
		f.LogEntries = last - first + 1
	}
	if s.cfg.Dir != "" {
		segments := filepath.Join(s.cfg.Dir, auditDir)
		f.DiskBytes, f.AuditBytes = diskBytes(s.cfg.Dir, segments), diskBytes(segments, "")
	}
	h := s.Audit().Health()
	f.AuditRecords, f.AuditUnwritten, f.AuditMissing, f.AuditFailing = s.Audit().Size(), h.Unwritten, h.Missing(), h.Failure != nil
	f.SnapshotIndex, f.SnapshotNs = s.lastSnapshot()
	return f
}

// lastSnapshot returns the index and the time of the newest snapshot.
func (s *Store) lastSnapshot() (index uint64, ns int64) {
	index, _ = strconv.ParseUint(s.raft.Stats()["last_snapshot_index"], 10, 64)
	c := &s.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	if index == 0 || index == c.snapshot {
		return index, c.snapshotNS
	}
	all, err := s.stores.Snapshots.List()
	if err != nil || len(all) == 0 {
		return index, 0
	}
	parts := strings.Split(all[0].ID, "-") // the ID is TERM-INDEX-MILLISECONDS
	ms, err := strconv.ParseInt(parts[len(parts)-1], 10, 64)
	if err != nil {
		return index, 0
	}
	c.snapshot, c.snapshotNS = index, ms*int64(time.Millisecond)
	return index, c.snapshotNS
}

// diskBytes returns the total size of the files below dir. It skips the directory except, and
// files that disappear during the walk.
func diskBytes(dir, except string) (sum uint64) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if path == except && err == nil && d.IsDir() {
			return fs.SkipDir
		}
		if err != nil || !d.Type().IsRegular() {
			return nil
		}
		if info, err := d.Info(); err == nil {
			sum += uint64(info.Size())
		}
		return nil
	})
	return sum
}

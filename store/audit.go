package store

import (
	"context"

	"github.com/hashicorp/raft"

	"warden"
	"warden/store/auditlog"
)

// auditDir is the directory of the audit log's segments, below Config.Dir.
const auditDir = "audit"

// Audit returns this manager's copy of the audit log. The log has every record of View.
func (s *Store) Audit() *auditlog.Log { return s.machine.audit }

// openAudit opens the audit log that belongs to stores. applied returns the index of the last
// command whose records the log has received or is about to receive.
func openAudit(cfg Config, stores *Stores, applied func() uint64) *auditlog.Log {
	return auditlog.Open(auditlog.Config{
		ClusterID: cfg.ClusterID, NodeID: cfg.NodeID, Files: stores.Audit, Sealer: cfg.Sealer, Logger: cfg.Logger,
		Replay: func(ctx context.Context, add func([]byte) error) error {
			return warden.Wrap("replaying the raft log", replayRecords(ctx, stores, applied, add))
		},
	})
}

// replayRecords applies the commands after the newest snapshot to a second copy of the state, and
// passes their audit records to add. It ends when it has caught up with applied.
func replayRecords(ctx context.Context, stores *Stores, applied func() uint64, add func([]byte) error) error {
	state, meta, err := newestState(stores)
	if err != nil {
		return err
	}
	for index := meta.Index + 1; index <= applied(); index++ {
		if err := ctx.Err(); err != nil {
			return err
		}
		var entry raft.Log
		if err := stores.Logs.GetLog(index, &entry); err != nil {
			return err
		}
		if entry.Type != raft.LogCommand {
			continue
		}
		state.Apply(index, entry.Data)
		for _, line := range state.Audited() {
			if err := add(line); err != nil {
				return err
			}
		}
	}
	return nil
}

// newestState returns the state in the newest snapshot, or the empty state if there is no snapshot.
func newestState(stores *Stores) (*State, *raft.SnapshotMeta, error) {
	snapshots, err := stores.Snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return NewState(), &raft.SnapshotMeta{}, err
	}
	meta, body, err := stores.Snapshots.Open(snapshots[0].ID)
	if err != nil {
		return nil, nil, err
	}
	defer body.Close()
	state, err := ReadState(body)
	return state, meta, err
}

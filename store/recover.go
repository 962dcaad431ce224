package store

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Found describes the end of the log that Recover found on disk.
type Found struct {
	Index uint64    // index of the last entry, committed or not
	Time  time.Time // time of the last command
}

// Recover rewrites the state on disk so that this manager is the only member of the cluster. No
// Store may have the files open.
//
// Recover applies all entries of the log, including those that are not known to be committed, and
// passes the resulting view to change. change returns the operations that adjust the records to the
// new membership. The first of them must raise the apply version of an older cluster. If change
// returns an error, nothing is modified.
//
// The audit log gets the records of all these entries and of the change. Records on disk that the
// raft log does not confirm are cut off, and a note says where the history ends.
//
// The new state takes effect when its snapshot file gets its final name. If the process is killed
// before that, the old state is intact. If it is killed afterwards, the next start drops the rest
// of the log.
//
// Recover returns CodeUninitialized if there is no state, an error of Open or change, or the rules'
// refusal of the operations.
func Recover(cfg Config, change func(*View, Found) ([]*api.Operation, error)) (found Found, err error) {
	const op = "recovering the replicated state"
	stores, err := openStores(cfg)
	if err != nil {
		return found, err
	}
	defer func() {
		if cerr := stores.close(); err == nil {
			err = warden.Wrap(op, cerr)
		}
	}()
	state, base, term, found, err := replay(stores)
	if err != nil {
		return found, warden.Wrap(op, err)
	}
	ops, err := change(state.View(), found)
	if err != nil {
		return found, err
	}
	// The change takes the index after the last entry. This cannot conflict with the logs of the
	// other managers, because they stop being members.
	index := found.Index + 1
	ops = append(slices.Clip(ops), cutNote(state.View(), found.Index))
	data, err := proto.Marshal(&api.Command{
		Actor: &api.Actor{Kind: "system", Name: "recovery", Via: cfg.NodeID}, RequestId: warden.NewID(), TimeNs: time.Now().UnixNano(),
		Action: "recover cluster", Operations: ops,
	})
	if err != nil {
		return found, warden.Recode(warden.CodeInternal, op, err)
	}
	result, _ := state.Apply(index, data)
	if err := resultError(result); err != nil {
		return found, warden.Wrap(op, err)
	}
	// The records are derived a second time, because a refused recovery must not write any, and
	// memory need not hold them all.
	applied := func() uint64 { return found.Index }
	log := openAudit(cfg, stores, applied)
	defer log.Close()
	log.Reset(base.AuditTree(), base.AuditFirst())
	if err := replayRecords(context.Background(), stores, applied, func(line []byte) error {
		log.Append([][]byte{line}, base.AuditFirst())
		return nil
	}); err != nil {
		return found, warden.Wrap(op, err)
	}
	log.Append(state.Audited(), base.AuditFirst())
	if err := snapshotAlone(cfg, stores, &snapshot{state.View(), log}, term); err != nil {
		return found, warden.Wrap(op, err)
	}
	return found, warden.Wrap(op, emptyLog(stores.Logs))
}

// snapshotAlone writes a snapshot in which this manager is the only member of raft.
func snapshotAlone(cfg Config, stores *Stores, s *snapshot, term uint64) error {
	alone := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(cfg.NodeID), Address: raft.ServerAddress(cfg.NodeID)}}}
	sink, err := stores.Snapshots.Create(raft.SnapshotVersionMax, s.view.Index(), term, alone, s.view.Index(), cfg.Transport)
	if err != nil {
		return err
	}
	return s.Persist(sink)
}

// cutNote returns the note that says where a recovery cuts the history. The other managers may have
// had later records, and checkpoints may cover such records.
func cutNote(v *View, index uint64) *api.Operation {
	tree := v.AuditTree()
	return &api.Operation{Of: &api.Operation_Note{Note: &api.AuditNote{Action: "cut audit log", Objects: []*api.AuditObject{{
		Kind: api.Kind_KIND_CLUSTER, Id: v.Cluster().GetId(), Fields: []*api.AuditField{
			{Name: "last_record", Values: []string{strconv.FormatUint(tree.Size(), 10)}},
			{Name: "last_index", Values: []string{strconv.FormatUint(index, 10)}},
			{Name: "root", Values: []string{tree.Root().String()}},
		},
	}}}}}
}

// replay returns the state with every entry of the log applied, the state of the newest
// snapshot, and the term of the last entry.
func replay(stores *Stores) (state *State, base *View, term uint64, found Found, err error) {
	exists, err := raft.HasExistingState(stores.Logs, stores.Stable, stores.Snapshots)
	if err != nil {
		return nil, nil, 0, found, err
	}
	if !exists {
		return nil, nil, 0, found, warden.Errorf(warden.CodeUninitialized, "reading the log", "the log does not exist")
	}
	state, meta, err := newestState(stores)
	if err != nil {
		return nil, nil, 0, found, err
	}
	base, found.Index, term = state.View(), meta.Index, meta.Term
	last, err := stores.Logs.LastIndex()
	if err != nil {
		return nil, nil, 0, found, err
	}
	for index := found.Index + 1; index <= last; index++ {
		var entry raft.Log
		if err := stores.Logs.GetLog(index, &entry); err != nil {
			return nil, nil, 0, found, warden.Recode(warden.CodeCorrupt, "reading the log", err)
		}
		if entry.Type == raft.LogCommand {
			state.Apply(entry.Index, entry.Data)
		}
		found.Index, term = entry.Index, entry.Term
	}
	found.Time = time.Unix(0, state.View().Time())
	return state, base, term, found, nil
}

func logRange(logs raft.LogStore) (first, last uint64, err error) {
	if first, err = logs.FirstIndex(); err == nil {
		last, err = logs.LastIndex()
	}
	return first, last, err
}

func emptyLog(logs raft.LogStore) error {
	first, last, err := logRange(logs)
	if err != nil || last == 0 {
		return err
	}
	return logs.DeleteRange(first, last)
}

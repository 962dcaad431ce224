package store

import (
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-memdb"
	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
)

// machine is the raft.FSM: it feeds the state, publishes views, then tells the watchers. raft calls its methods from one
// goroutine; only view may be read from others.
type machine struct {
	state   *State
	hub     *hub
	view    atomic.Pointer[View]
	require func(version uint32) error // Stores.Require
	logger  *slog.Logger
}

func newMachine(require func(version uint32) error, logger *slog.Logger) *machine {
	m := &machine{state: NewState(), hub: newHub(), require: require, logger: logger}
	m.view.Store(m.state.View())
	return m
}

// Apply implements raft.FSM. It returns an *api.Result.
func (m *machine) Apply(l *raft.Log) any {
	before := m.state.time
	result, keys := m.state.Apply(l.Index, l.Data)
	m.view.Store(m.state.View())
	if slices.ContainsFunc(keys, func(k Key) bool { return k.Kind == api.Kind_KIND_CLUSTER }) {
		m.mark()
	}
	m.hub.publish(l.Index, keys, m.state.time < before) // after a reset of the time, every timer is wrong
	return result
}

// Snapshot implements raft.FSM. It costs nothing: the view is immutable.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) { return &snapshot{m.state.View()}, nil }

// Restore implements raft.FSM. The old state stays where the snapshot is refused.
func (m *machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := ReadState(r)
	if err != nil {
		return err
	}
	m.state = s
	m.view.Store(s.View())
	m.mark()
	m.hub.publish(s.index, nil, true)
	return nil
}

// mark keeps builds that do not know the rules in force from opening the log.
func (m *machine) mark() {
	if m.require == nil {
		return
	}
	if err := m.require(m.view.Load().ApplyVersion()); err != nil { // the next start, or change of the cluster's record, does it
		m.logger.Warn("failed to mark the log with the apply version", "error", err)
	}
}

// snapshot implements raft.FSMSnapshot.
type snapshot struct{ view *View }

// Persist implements raft.FSMSnapshot.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.view.Write(sink); err != nil {
		sink.Cancel()
		return warden.Wrap("writing a snapshot of the state", err)
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s *snapshot) Release() {}

// restorer inserts records into an empty state as they are. It keeps the IDs itself: a look into the database between writes costs more
// than a write.
type restorer struct {
	s       *State
	txn     *memdb.Txn
	seen    map[Key]struct{}
	moments moments
}

func newRestorer(s *State) *restorer {
	return &restorer{s: s, txn: s.db.Txn(true), seen: map[Key]struct{}{}, moments: moments{}}
}

// object inserts one record. Errors: CodeCorrupt for one that lacks its ID or is there already.
func (r *restorer) object(o *api.Object) error {
	const op = "restoring an object"
	kind, rec := Unwrap(o)
	if rec == nil || rec.GetId() == "" {
		return warden.Errorf(warden.CodeCorrupt, op, "a %s without an ID", Noun(kind))
	}
	key := Key{kind, rec.GetId()}
	if _, twice := r.seen[key]; twice {
		return warden.Errorf(warden.CodeCorrupt, op, "there are two records for %s %s", Noun(kind), warden.Clip(rec.GetId()))
	}
	r.seen[key] = struct{}{}
	if rec.GetMeta() == nil {
		setMeta(rec, &api.Meta{Version: 1, Index: 1})
	}
	if t, ok := rec.(*api.Task); ok {
		r.s.specs.share(nil, t)
		r.moments.share(t)
	}
	r.s.counts[kind]++
	must(r.txn.Insert(table(kind), rec))
	return nil
}

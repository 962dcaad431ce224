package store

import (
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/store/auditlog"
)

// machine implements raft.FSM. For each command it updates the state, queues the audit records,
// publishes a new view, and then notifies the watchers. raft calls its methods from one goroutine.
// Other goroutines must not touch the field state and read view instead.
type machine struct {
	state *State
	hub   *hub
	view  atomic.Pointer[View]
	audit *auditlog.Log
	// applied is the index of the last command. It is set before audit gets the command's records.
	applied atomic.Uint64
	// changed counts the record changes since startup. saved is its value at the last
	// snapshot that was written or restored.
	changed, saved atomic.Uint64
	// raised is set by a command that raises the apply version, and cleared by snapshotLoop.
	raised atomic.Bool

	require func(version uint32) error // Stores.Require
	logger  *slog.Logger
}

func newMachine(require func(version uint32) error, logger *slog.Logger) *machine {
	m := &machine{state: NewState(), require: require, logger: logger}
	m.view.Store(m.state.View())
	m.hub = newHub(m.view.Load())
	return m
}

// outcome is what the proposer of a command learns from its own replica.
type outcome struct {
	result *api.Result
	cause  error // See [state.State.ApplyWithCause].
}

// Apply implements raft.FSM. It returns an outcome.
func (m *machine) Apply(l *raft.Log) any {
	before := m.view.Load()
	result, keys, cause := m.state.ApplyWithCause(l.Index, l.Data)
	after := m.state.View()
	m.applied.Store(l.Index)
	m.changed.Add(uint64(len(keys)))
	m.audit.Append(m.state.Audited(), after.AuditFirst())
	m.view.Store(after)
	if slices.ContainsFunc(keys, func(k Key) bool { return k.Kind == api.Kind_KIND_CLUSTER }) {
		m.mark()
	}
	if before.Cluster() != nil && after.ApplyVersion() > before.ApplyVersion() {
		m.raised.Store(true)
	}
	// A reset of the time invalidates every timer, so the watchers must then resync.
	m.hub.publish(after, l.Index, keys, after.Time() < before.Time())
	return outcome{result, cause}
}

// Snapshot implements raft.FSM. It copies nothing, because a view is immutable.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	return countedSnapshot{&snapshot{m.state.View(), m.audit}, m, m.changed.Load()}, nil
}

// Restore implements raft.FSM. If the snapshot is invalid, the old state stays in place.
func (m *machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	s, err := ReadState(r)
	if err != nil {
		return err
	}
	m.state = s
	v := s.View()
	m.applied.Store(v.Index())
	m.saved.Store(m.changed.Load())
	m.audit.Reset(v.AuditTree(), v.AuditFirst())
	m.view.Store(v)
	m.mark()
	m.hub.publish(v, v.Index(), nil, true)
	return nil
}

// mark records the cluster's apply version in the log, so that builds that do not know this version
// refuse to open the log.
func (m *machine) mark() {
	if m.require == nil {
		return
	}
	// After a failure, the next start or the next change of the cluster record tries again.
	if err := m.require(m.view.Load().ApplyVersion()); err != nil {
		m.logger.Warn("failed to mark the log with the apply version", "error", err)
	}
}

// snapshot implements raft.FSMSnapshot.
type snapshot struct {
	view  *View
	audit *auditlog.Log
}

// Persist implements raft.FSMSnapshot. It first syncs the audit log, because the snapshot lets raft
// drop the commands from which the records could be derived again.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	err := s.audit.Sync(s.view.AuditTree())
	if err == nil {
		err = s.view.Write(sink)
	}
	if err != nil {
		sink.Cancel()
		return warden.Wrap("writing a snapshot of the state", err)
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s *snapshot) Release() {}

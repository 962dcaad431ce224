package store

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/store/auditlog"
	"warden/store/sealedlog"
	"warden/store/state"
)

// Sealer encrypts the data on disk. *autolock.Keyring implements it. Store.Reseal needs a Sealer
// that is also a Rotating.
type Sealer = sealedlog.Sealer

// Rotating is a Sealer whose keys can be rotated, such as a value that holds a replaceable keyring.
// To rotate, first install a new keyring that can still open the data of the old keyring. Then call
// Store.Reseal, and drop the old key once Store.Stale returns 0. Seal, Open and UnderPrimary each
// read the current keyring once, so they may be called at any time.
type Rotating = sealedlog.Rotating

// Stores is where raft keeps its log, its vote and its snapshots.
type Stores struct {
	Logs      raft.LogStore
	Stable    raft.StableStore
	Snapshots raft.SnapshotStore
	Close     func() error                // nil if there is nothing to close
	Reseal    func(context.Context) error // nil if nothing is sealed
	Stale     func() (int, error)         // nil if nothing is sealed
	// Require marks the log so that a build that does not know the apply version refuses to open
	// it. Require is nil if the log is only in memory.
	Require func(version uint32) error
	// Audit holds the segments of the audit log. If Audit is nil, Open sets it to files in
	// Config.Dir, or to files in memory unless both Config.Dir and Config.Sealer are set.
	Audit auditlog.Files
}

// Config holds the settings of a Store.
type Config struct {
	ClusterID, NodeID string
	Dir               string    // directory of the sealed log and snapshots
	Sealer            Sealer    // seals with this node's keys
	Transport         Transport // closed by Close; its address is the node ID
	Logger            *slog.Logger
	// SnapshotThreshold is the number of new entries that triggers a snapshot. Ten times as many
	// record changes also do. 0 means warden.SnapshotThreshold.
	SnapshotThreshold uint64
	// TrailingLogs is the number of entries that stay in the log after a snapshot. 0 means
	// warden.SnapshotTrailing.
	TrailingLogs uint64
	// Heartbeat is the heartbeat timeout, the election timeout and the leader's lease. The default
	// is 500 ms.
	Heartbeat time.Duration
	Now       func() time.Time // nil means time.Now
	// CommandTime returns the time for the next command, or an error that refuses the command. It
	// may block until ctx ends. If CommandTime is nil, the store uses Now.
	CommandTime func(ctx context.Context) (time.Time, error)
	// PausesBelowOldest makes Propose refuse changes while the cluster is Paused. Every manager
	// sets it. Without it, the store also runs under the rules of older releases.
	PausesBelowOldest bool
	// Stores replaces the sealed files in Dir if it is not nil. Tests use it to keep everything in
	// memory.
	Stores *Stores
}

// Store is one manager's replica of the state. It is safe for concurrent use.
type Store struct {
	cfg     Config
	logger  *slog.Logger
	raft    *raft.Raft
	machine *machine
	stores  *Stores
	witness *witness      // wraps the transport and observes raft's calls
	beats   chan struct{} // asks beatLoop to send heartbeats
	members chan struct{} // see MemberChanges
	done    chan struct{} // closed by Close; ends the goroutines
	stopped chan struct{} // closed by Close once raft has stopped and answers no more requests
	wg      sync.WaitGroup
	closing sync.Once

	resealing sync.Mutex // held across Reseal; Close waits for it

	// ledTerm is the last term in which this manager, as the leader, applied all entries that were
	// committed before.
	ledTerm  atomic.Uint64
	proved   atomic.Pointer[proof] // the latest commit that proved leadership
	inFlight atomic.Int64          // proposals that wait for their commit
	// asked counts the requests that raft has not answered, including those whose caller has given
	// up.
	asked  atomic.Int64
	saving atomic.Bool   // saveBacklog is running
	nudge  chan struct{} // holds one token while followers wait to learn of a commit

	appliedMu sync.Mutex // guards applied; held across reads of the log cache
	applied   uint64     // all entries up to this index are in the view

	leaderMu   sync.Mutex // guards leaderSubs
	leaderSubs []chan struct{}

	counts       counts
	writeFailure atomic.Pointer[error] // see WriteFailure
}

// applyQueueTimeout bounds how long a proposal waits to get into raft's queue.
const applyQueueTimeout = 5 * time.Second

// View returns the newest state that this manager has applied. It takes no lock. A follower's view
// may lag behind the leader's.
func (s *Store) View() *View { return s.machine.view.Load() }

// Watch returns a Watcher that collects changes to records of the given kinds, or of all kinds if
// none is given. A caller that calls View after Watch and then follows the Watcher misses no
// change. The caller must close the Watcher.
func (s *Store) Watch(kinds ...api.Kind) *Watcher { return s.machine.hub.watch(kinds) }

// Propose commits the command and returns the result of applying it. Propose sets the time on a
// copy and does not modify cmd. It holds no lock while it waits, so concurrent calls are pipelined.
// If the rules refuse the command, no record changes, and Propose returns both the result and the
// error in that result.
//
// After CodeNotLeader, CodeClock, CodeTooLarge, CodeInvalid or CodeUnavailable without a result,
// nothing was proposed. After CodeTimeout the outcome is unknown, and a retry with the same request
// ID is safe. Propose also returns the errors of Config.CommandTime and of Paused.
func (s *Store) Propose(ctx context.Context, cmd *api.Command) (*api.Result, error) {
	const op = "proposing a command"
	if s.closed() {
		return nil, closedError(op)
	}
	if !s.IsLeader() {
		return nil, s.notLeader(op)
	}
	if err := state.CheckCommand(cmd); err != nil {
		return nil, err
	}
	if err := s.checkPause(ctx, cmd); err != nil {
		return nil, err
	}
	t, err := s.stamp(ctx, cmd)
	if err != nil {
		return nil, err
	}
	data, err := proto.Marshal(&api.Command{Actor: cmd.GetActor(), RequestId: cmd.GetRequestId(), TimeNs: t, Action: cmd.GetAction(), Operations: cmd.GetOperations()})
	if err != nil {
		return nil, warden.Recode(warden.CodeInvalid, op, err)
	}
	if len(data) > warden.CommandBytes {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", len(data), warden.CommandBytes)
	}
	s.inFlight.Add(1)
	start, term := time.Now(), s.Term()
	var f raft.ApplyFuture
	err = s.ask(ctx, func() raft.Future { f = s.raft.Apply(data, applyQueueTimeout); return f })
	if s.inFlight.Add(-1) == 0 && err == nil {
		chans.Notify(s.nudge)
	}
	if err != nil {
		return nil, s.raftError(op, err)
	}
	s.proved.Store(&proof{term, start})
	s.counts.commits.Observe(time.Since(start))
	out, ok := f.Response().(outcome)
	if !ok {
		return nil, warden.Errorf(warden.CodeInternal, op, "applying the command returned no result")
	}
	if out.cause != nil {
		return out.result, warden.Wrap("", out.cause)
	}
	return out.result, resultError(out.result)
}

func (s *Store) now() time.Time {
	if s.cfg.Now != nil {
		return s.cfg.Now()
	}
	return time.Now()
}

// A write that follows a barrier within burstTime is part of a burst. A burst ends when there has
// been no write for burstPause.
const (
	burstTime  = 10 * time.Millisecond
	burstPause = 3 * time.Millisecond
)

// nudgeLoop tells followers about a commit at once, so that they need not wait for raft's next idle
// append. It does so by committing a barrier after a single write or at the end of a burst. A burst
// needs no barriers in between: each write announces the commit of the previous write, and a
// barrier would only delay it. Open starts the loop and Close ends it.
func (s *Store) nudgeLoop() {
	var last time.Time
	for {
		select {
		case <-s.done:
			return
		case <-s.nudge:
		}
		if !s.IsLeader() || len(s.raft.GetConfiguration().Configuration().Servers) == 1 {
			continue
		}
		for burst := time.Since(last) < burstTime; burst && s.sleep(burstPause); {
			select {
			case <-s.nudge:
			default:
				burst = s.inFlight.Load() > 0
			}
		}
		// The error is ignored because a caller that waits for the followers notices a failure
		// itself.
		_ = s.ask(context.Background(), func() raft.Future { return s.raft.Barrier(0) })
		last = time.Now()
	}
}

// AppliedIndex returns the index up to which the log is applied and visible in View. The
// AppliedIndex of raft can be too high, because it counts entries that are still queued for the
// state. View.Index can be too low, because only commands reach the state.
func (s *Store) AppliedIndex() uint64 {
	handed := s.raft.AppliedIndex()
	seen := s.View().Index()
	s.appliedMu.Lock()
	defer s.appliedMu.Unlock()
	s.applied = max(s.applied, seen)
	for s.applied < handed {
		var l raft.Log
		err := s.stores.Logs.GetLog(s.applied+1, &l)
		if err == nil && l.Type == raft.LogCommand {
			break // the command is still queued for the state
		}
		// An entry that is not found was compacted into a snapshot, so the state already contains
		// it.
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			break
		}
		s.applied++
	}
	return s.applied
}

// CommitIndex returns the highest index that this manager knows to be committed.
func (s *Store) CommitIndex() uint64 { return s.raft.CommitIndex() }

// WaitApplied blocks until AppliedIndex has reached index. It returns the error of ctx if ctx ends
// first, and CodeUnavailable after Close.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	const op = "waiting for the log to be applied"
	// Poll as well, because the hub announces only entries that are commands.
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		next := s.machine.hub.next()
		if s.AppliedIndex() >= index {
			return nil
		}
		select {
		case <-next:
		case <-tick.C:
		case <-s.done:
			return closedError(op)
		case <-ctx.Done():
			return warden.Wrap(op, ctx.Err())
		}
	}
}

// LoggedNode returns the newest record of a node in the log, whether or not the entry was applied.
// It returns nil if the log has no such record, if the node's last entry removes it, or if the log
// cannot be read.
//
// A replica that has just started has applied nothing after its snapshot, and it must reach the
// other managers before it can apply more. The logged record gives their likely addresses and keys.
// That record may never have been committed, so prefer the record in the view if there is one.
//
// LoggedNode reads the log backwards until it finds the node.
func (s *Store) LoggedNode(id string) *api.Node {
	first, last, err := logRange(s.stores.Logs)
	if err != nil {
		return nil
	}
	for i := last; i >= max(first, 1); i-- {
		var l raft.Log
		if s.stores.Logs.GetLog(i, &l) != nil { // the entry may have been compacted meanwhile
			return nil
		}
		var cmd api.Command
		if l.Type != raft.LogCommand || proto.Unmarshal(l.Data, &cmd) != nil {
			continue
		}
		for _, op := range slices.Backward(cmd.Operations) {
			if n := op.GetPut().GetObject().GetNode(); n.GetId() == id {
				return n
			}
			if d := op.GetDelete(); d.GetKind() == api.Kind_KIND_NODE && d.GetId() == id {
				return nil
			}
		}
	}
	return nil
}

// Snapshot takes a snapshot. It does nothing if no entry has been applied since startup.
func (s *Store) Snapshot() error {
	if err := s.raft.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return s.raftError("taking a snapshot", err)
	}
	return nil
}

// Reseal encrypts the log, the stable values, the newest snapshot and the keys of the audit log's
// segments with the current primary key of Config.Sealer, and removes the data that was sealed with
// older keys. The store keeps working meanwhile. If the process is killed at any point, the next
// Open finds either the old or the new files, and a keyring with both keys opens them.
//
// Reseal returns nil once a scan has found no stale data, which means that the older keys can
// decrypt nothing on disk. If no data is stale, Reseal changes nothing.
//
// It returns CodeUnsupported if the Sealer is not a Rotating, CodeConflict if the primary key
// changed meanwhile, CodeUnavailable after Close, or an error of ctx or of the disk. Finished work
// is kept after an error, and another call continues from there.
func (s *Store) Reseal(ctx context.Context) error {
	const op = "resealing the log and the snapshots"
	s.resealing.Lock()
	defer s.resealing.Unlock()
	if s.closed() {
		return closedError(op)
	}
	if s.stores.Reseal == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	err := s.stores.Reseal(ctx)
	if err == nil {
		err = s.Audit().Reseal(ctx)
	}
	if err != nil {
		if s.closed() {
			return closedError(op)
		}
		return warden.Wrap(op, err)
	}
	n, err := s.Stale()
	if err == nil && n > 0 {
		err = warden.Hint(warden.Errorf(warden.CodeConflict, op, "%d records are still sealed under an older key: the key was rotated meanwhile", n), "reseal again")
	}
	return warden.Wrap(op, err)
}

// Stale counts the log entries, stable values, snapshots and audit segments on disk that are not
// sealed with the current primary key of Config.Sealer. 0 means that older keys can decrypt nothing
// on disk. Stale reads the whole log file. It returns CodeUnsupported if the Sealer is not a
// Rotating, or the error of a failed read.
func (s *Store) Stale() (int, error) {
	if s.stores.Stale == nil {
		return 0, nil
	}
	n, err := s.stores.Stale()
	if err != nil {
		return 0, err
	}
	segments, err := s.Audit().Stale()
	return n + segments, err
}

func (s *Store) closed() bool { return chans.IsClosed(s.done) }

// ask sends a request to raft and waits until raft answers, ctx ends or raft has stopped. The last
// case is needed because a stopping raft never answers for an entry that is committed but not yet
// applied. The goroutine that ask starts ends when raft answers.
func (s *Store) ask(ctx context.Context, question func() raft.Future) error {
	// Count the request before checking for Close. Then either Close sees the request, or the
	// request sees that the store is closed.
	s.asked.Add(1)
	if s.closed() {
		s.asked.Add(-1)
		return raft.ErrRaftShutdown
	}
	if ctx.Err() != nil {
		s.asked.Add(-1)
		return warden.Errorf(warden.CodeTimeout, "waiting for the managers", "%w; no request was sent", ctx.Err())
	}
	answer := make(chan error, 1)
	// The call needs a goroutine because raft accepts some requests only between two disk writes.
	go func() {
		answer <- question().Error()
		s.asked.Add(-1)
	}()
	select {
	case err := <-answer:
		// ErrRaftShutdown leaves the outcome unknown, because raft also returns it for committed
		// entries.
		if !errors.Is(err, raft.ErrRaftShutdown) {
			return err
		}
	case <-s.stopped:
	case <-ctx.Done():
		return warden.Errorf(warden.CodeTimeout, "waiting for the managers", "%w; the outcome is unknown", ctx.Err())
	}
	return warden.Errorf(warden.CodeTimeout, "waiting for the managers", "the store was closed during the request; the outcome is unknown")
}

// raftError converts an error of raft into an error with a warden code.
func (s *Store) raftError(op string, err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return s.notLeader(op)
	// The outcome is unknown after lost leadership, and after a failed write, whose entry may have
	// reached the disk.
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrAbortedByRestore), s.anotherMayLead(err):
		return warden.Errorf(warden.CodeTimeout, op, "%w; the outcome is unknown, and trying again with the same request ID is safe", err)
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrRaftShutdown), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return warden.Recode(warden.CodeUnavailable, op, err)
	}
	return warden.Wrap(op, err)
}

func (s *Store) notLeader(op string) error {
	if id := s.Leader(); id != "" && id != s.cfg.NodeID {
		return warden.Errorf(warden.CodeNotLeader, op, "the leader is %s", id)
	}
	return warden.Errorf(warden.CodeNotLeader, op, "this manager is not the leader and does not know the leader")
}

func closedError(op string) error {
	return warden.Errorf(warden.CodeUnavailable, op, "the store is closed")
}

// Package manager runs the components of a manager: the replicated state, the doors, and the
// sessions of nodes. While this manager leads, it also runs the orchestrator and maintains raft's
// membership.
//
// The package mostly wires other packages together, among them admission, clusterkeys, liveness,
// membership and peers. It implements the rules of the doors (judge.go, doorrules.go,
// operators.go), the updates of this manager's address, housekeeping, and the recovery of a cluster
// that has lost its other managers.
//
// Invariant: a node's record in the store decides what the node may do, whatever certificate the
// node presents (I4).
package manager

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"warden"
	"warden/admission"
	"warden/api"
	"warden/backup"
	"warden/ca"
	"warden/clusterkeys"
	"warden/control"
	"warden/dispatcher"
	"warden/door"
	"warden/image"
	"warden/internal/access/idtoken"
	"warden/internal/tcpport"
	"warden/join"
	"warden/liveness"
	"warden/membership"
	"warden/orchestrator"
	"warden/peers"
	"warden/store"
	"warden/store/rafttransport"
	"warden/store/sealedlog"
)

// Config holds what the daemon provides to a manager.
type Config struct {
	ClusterID, NodeID string
	Dir               string                   // directory of the replicated state
	Listen            string                   // host:port
	Root              func() *x509.Certificate // returns the root of the node's chain
	Sealer            sealedlog.Sealer
	Certificate       func() *tls.Certificate
	Handovers         func() [][]byte // see door.Config
	// Known returns the node's stored list of managers, which is used while the replica is empty.
	Known func() *api.ManagerList
	// Address returns the address at which other nodes can currently reach this manager. inForce is
	// the address that they dial so far. If Address is nil, the address never changes.
	Address func(inForce string) string
	Lock    func() *api.ManagerLock // reports how this node's keys are sealed
	Facts   func() *api.Facts       // returns the daemon's facts for Status; may be nil
	// Protection reports how this manager's host guards its keys. It may be nil.
	Protection func() *api.KeyProtection
	// Duties reports whether the daemon serves metrics. It may be nil.
	Duties func() *api.ManagerDuties
	Logger *slog.Logger
	// Obstacle returns the local problem that keeps this manager from leading or following, if the
	// daemon knows of one. The field may be nil.
	Obstacle func() error
	Mirrors  image.Mirrors // asked for the digest of an image before its registry
	Docker   DockerConfig
	Backups  backup.Plan

	clock func() liveness.Reading // set by tests; nil means the host's clock
}

func (cfg Config) self() peers.Self {
	return peers.Self{ClusterID: cfg.ClusterID, NodeID: cfg.NodeID, Root: cfg.Root, Certificate: cfg.Certificate, Known: cfg.Known}
}

// AskLock asks the known managers how this node's key file must be sealed. It is called before the
// node's own manager starts. See peers.AskLock.
func AskLock(ctx context.Context, cfg Config, stale bool) *api.LockState {
	return peers.AskLock(ctx, cfg.self(), stale, cfg.Logger)
}

// Manager is one running manager. Safe for concurrent use.
type Manager struct {
	cfg        Config
	logger     *slog.Logger
	store      *store.Store
	transport  *rafttransport.Transport
	doors      *door.Server
	dispatcher *dispatcher.Dispatcher
	control    *control.Server
	keys       *clusterkeys.Keys
	peers      *peers.Peers
	clocks     *liveness.Clocks
	lease      liveness.Lease
	alarms     liveness.Alarms
	reporter   *liveness.Reporter
	leader     *liveness.Leader
	admission  *admission.Registrar
	idTokens   idtoken.Verifier
	origins    peers.Origins
	counts     counts
	callMemory *callMemory
	serving    atomic.Pointer[door.Server] // same as doors, for Facts; nil until run sets it
	members    *membership.Members
	images     *peers.Images
	logs       *peers.Logs
	outputs    *peers.Outputs
	docker     dockerPort
	backups    *backup.Schedule

	cancel context.CancelCauseFunc
	lost   chan struct{} // closed by Demoted
	done   chan struct{}
	mu     sync.Mutex // guards err
	err    error
}

// controlled implements control.Config.Cluster.
type controlled struct {
	running
	*membership.Members
	*clusterkeys.Keys
	*peers.Logs
	*peers.Checks
	*peers.Volumes
	*peers.Images
}

// running is the part of control.Cluster that the Manager implements itself.
type running interface {
	RoleLost() <-chan struct{}
	Managers() *api.ManagerList
}

// Bootstrap creates the state of a new cluster, commits the command first, and closes the store
// again.
func Bootstrap(ctx context.Context, cfg Config, first *api.Command) error {
	t := loneTransport(cfg)
	s, err := store.Bootstrap(storeConfig(cfg, t), first)
	if err != nil {
		t.Close()
		return err
	}
	return s.Close(ctx)
}

// loneTransport returns the transport for writing the state of a cluster that has one manager.
func loneTransport(cfg Config) *rafttransport.Transport {
	return rafttransport.New(cfg.NodeID, func(context.Context, string) (net.Conn, error) {
		return nil, warden.Errorf(warden.CodeUnavailable, "dialling peer", "the cluster has one manager")
	}, cfg.Logger)
}

func storeConfig(cfg Config, t *rafttransport.Transport) store.Config {
	return store.Config{
		ClusterID: cfg.ClusterID, NodeID: cfg.NodeID, Dir: cfg.Dir, Sealer: cfg.Sealer, Transport: t, PausesBelowOldest: true,
		Logger: cfg.Logger.With("part", "store"),
	}
}

// Start opens the state and the port. The manager runs until Stop.
func Start(cfg Config) (*Manager, error) {
	m := &Manager{
		cfg: cfg, logger: cfg.Logger, lost: make(chan struct{}), done: make(chan struct{}), callMemory: newCallMemory(),
	}
	// Package door enables the keepalive of long-lived connections.
	listener, err := tcpport.Listen(cfg.Listen)
	if err != nil {
		return nil, warden.Hint(warden.Recode(warden.CodeUnavailable, "opening the port "+cfg.Listen, err),
			"another program uses the port, or this host does not have the address: "+
				"choose another with --listen, or with WARDEN_LISTEN in /etc/warden/environment")
	}
	if cfg.clock == nil {
		cfg.clock = liveness.OwnClock()
	}
	m.alarms.Logger = cfg.Logger
	m.clocks = liveness.NewClocks(cfg.NodeID, cfg.clock, cfg.Logger)
	m.transport = rafttransport.New(cfg.NodeID, func(ctx context.Context, id string) (net.Conn, error) { return m.peers.DialRaft(ctx, id) }, cfg.Logger.With("part", "raft"))
	m.transport.Refused = func(_ string, err error) { m.counts.refusal(warden.DoorRaft, err) }
	scfg := storeConfig(cfg, m.transport)
	// The store calls CommandTime only as the leader, and cannot lead before it is open.
	scfg.CommandTime = func(ctx context.Context) (time.Time, error) { return m.clocks.CommandTime(ctx, m.store) }
	m.transport.Now = m.clocks.Time
	m.transport.DialClock = func(ctx context.Context, id string) (net.Conn, error) { return m.peers.DialClock(ctx, id) }
	m.store, err = store.Open(scfg)
	if err != nil {
		listener.Close()
		m.transport.Close()
		return nil, warden.Wrap("opening the state in "+filepath.Clean(cfg.Dir), err)
	}
	m.peers = peers.New(cfg.self(), m.store, &m.origins)
	m.transport.Beside = m.store.Follows
	m.keys = clusterkeys.New(clusterkeys.Config{NodeID: cfg.NodeID, Store: m.store, Expel: func(ctx context.Context) error { return m.members.Expel(ctx) }, Logger: cfg.Logger})
	m.admission = admission.New(admission.Config{
		NodeID: cfg.NodeID, Store: m.store, Keys: m.keys, Propose: m.propose, States: m.leaderStates, Logger: cfg.Logger,
		CatchUp: func(ctx context.Context) error { return m.reporter.CatchUp(ctx) },
	})
	m.dispatcher = dispatcher.New(dispatcher.Config{
		NodeID: cfg.NodeID, Store: m.store, Open: m.keys.OpenSecret, Issue: m.admission.Renew, Move: m.admission.Move, MayPush: m.lease.MayPush,
		Report:   m.reportTasks,
		Parting:  func(ctx context.Context) error { return m.reporter.Sessions(ctx) },
		Cloned:   m.alarms.Cloned,
		States:   m.leaderStates,
		CatchUp:  m.catchUp,
		Now:      func() time.Time { return m.reporter.LeaderTime() },
		Managers: m.Managers, Refused: func(_ string, err error) { m.counts.refusal(warden.DoorNode, err) }, Logger: cfg.Logger.With("part", "dispatcher"),
	})
	m.reporter = liveness.NewReporter(liveness.ReporterConfig{
		Store: m.store, Sessions: m.dispatcher, Lease: &m.lease, Alarms: &m.alarms, Lock: cfg.Lock, Protection: cfg.Protection,
		Duties: m.duties, Origins: m.origins.Now, Leases: m.dispatcher.Leases, Send: m.sendReport,
		// Before it caught up, the raft door accepted nodes that the view did not know.
		CaughtUp: func() { m.doors.Rejudge("") },
		Outlived: m.dispatcher.Outlived, NewKeys: m.dispatcher.NewKeys, BackupTrouble: func() string { return m.backups.Trouble() }, Logger: cfg.Logger,
	})
	m.leader = liveness.NewLeader(liveness.LeaderConfig{
		NodeID: cfg.NodeID, Store: m.store, Clocks: m.clocks, Origins: m.origins.Told, Reported: func() { m.members.Ask() },
		Refused: func(err error) { m.counts.refusal(warden.DoorNode, err) }, Cloned: m.alarms.Cloned, Logger: cfg.Logger,
	})
	m.members = membership.New(membership.Config{
		NodeID: cfg.NodeID, Store: m.store, Reports: m.leader, Near: m.clocks.Near, Removed: m.hangUp, Complete: clusterkeys.CompleteRecord, Logger: cfg.Logger,
	})
	claim := func(nodeID string) string { c, _ := m.leader.Claim(nodeID); return c.Manager }
	m.logs = &peers.Logs{Peers: m.peers, Own: m.dispatcher.Logs, Claim: claim}
	checks := &peers.Checks{Peers: m.peers, Own: m.dispatcher.CheckNetwork, Claim: claim}
	volumes := &peers.Volumes{Peers: m.peers, Own: m.dispatcher.DeleteVolume, Claim: claim}
	m.images = &peers.Images{Peers: m.peers, Own: m.dispatcher.Images, Claim: claim}
	m.outputs = &peers.Outputs{Peers: m.peers, Own: m.dispatcher.Collect, Claim: claim}
	m.control = control.New(control.Config{
		NodeID: cfg.NodeID, ClusterID: cfg.ClusterID, Store: m.store, Forward: m.peers.Forward, Propose: m.propose,
		Cluster: controlled{m, m.members, m.keys, m.logs, checks, volumes, m.images}, Address: completed,
		Facts: cfg.Facts, Logger: cfg.Logger.With("part", "control"),
		Resolve: (&image.Client{Mirrors: cfg.Mirrors}).Resolve, LogIn: image.LogIn, Paused: m.paused,
		Explain: orchestrator.Explain, Gaps: orchestrator.Gaps,
		Obstacle: cfg.Obstacle, WithholdVote: m.members.WithholdVote, KeepsHistory: m.members.KeepsHistory, OpenExec: (&peers.Execs{Peers: m.peers, Own: m.dispatcher.OpenExec}).Open,
		Attest:    (&peers.Statements{Peers: m.peers, Own: m.dispatcher.Attest, Claim: claim}).Attest,
		NodeUsage: (&peers.Samples{Peers: m.peers, Own: m.dispatcher.Usage, Claim: claim}).Usage,
		Forecast:  m.forecast, Reconcile: func(ctx context.Context) error { return m.newOrchestrator().Once(ctx) },
		Signal: (&peers.Signals{Peers: m.peers, Own: m.dispatcher.Signal}).Send, TendWorkloadCA: m.keys.TendWorkloadCA, IDTokens: &m.idTokens,
		HasUserinfo: m.idTokens.HasUserinfo,
		Audit:       control.AuditConfig{Signer: clusterkeys.AuditSigner, CatchUp: m.reporter.CatchUp, Copies: m.peers.AuditCopies}, DockerPort: m.describeDocker,
		OpenTransfer: (&peers.Transfers{Peers: m.peers, Own: m.dispatcher.OpenTransfer}).Open,
	})
	m.backups = &backup.Schedule{
		Plan: cfg.Backups, ClusterID: cfg.ClusterID, NodeID: cfg.NodeID, Store: m.store, CatchUp: m.reporter.CatchUp, Note: m.control.Note, Logger: cfg.Logger.With("part", "backup"),
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	m.cancel = cancel
	go m.run(ctx, listener)
	return m, nil
}

// run runs all goroutines of a manager. If one of them fails, all are stopped.
func (m *Manager) run(ctx context.Context, listener net.Listener) {
	defer close(m.done)
	peerListener := door.NewListener()
	peerServer := peers.NewServer(peers.ServerConfig{
		Transfer: m.dispatcher.OpenTransfer,

		Store: m.store, Run: m.control.Run, Report: m.leader.Report, Logs: m.dispatcher.Logs, Check: m.dispatcher.CheckNetwork, Images: m.dispatcher.Images, Delete: m.dispatcher.DeleteVolume,
		Exec:    m.dispatcher.OpenExec,
		Signal:  m.dispatcher.Signal,
		Attest:  m.dispatcher.Attest,
		Usage:   m.dispatcher.Usage,
		Collect: m.dispatcher.Collect,
		Judge:   func(id ca.Identity) error { return judge(m.store.View(), warden.DoorPeer, id, true, true) },
		Refused: func(err error) { m.counts.refusal(warden.DoorPeer, err) },
		Lock:    func() *api.LockState { return clusterkeys.LockStateOf(m.store.View().Cluster()) },
	})
	limiter := join.NewLimiter()
	rules := &doorRules{
		store: m.store, known: m.cfg.Known, lease: &m.lease, reporter: m.reporter, alarms: &m.alarms, admission: m.admission, dispatcher: m.dispatcher,
		limiter: limiter, counts: &m.counts, logger: m.logger,
	}
	operators, admitted, refused := m.newOperatorDoor(), door.NewListener(), door.NewListener()
	calls := m.newOperatorCalls()
	joins := &join.Server{
		Admit: m.admission.Admit, Login: m.admission.Login, Token: m.admission.Token, Limiter: limiter, Logger: m.logger.With("part", "join"),
		CatchUp:           m.reporter.CatchUp,
		InvitationRefused: func(a join.Admission, err error) { operators.refusedInvitation(m.admission.Invited(a), a.Login, err) },
	}
	joins.OIDC = (&admission.OIDC{Registrar: m.admission, Verifier: &m.idTokens,
		Refused: func(a *api.Actor, err error) { m.control.NoteRefusal(a, "log in", err) }}).Answer
	m.doors = door.New(door.Config{
		Certificate: m.keys.ForAllVersions(m.cfg.Certificate),
		Handovers:   m.cfg.Handovers,
		Trust:       m.peers.Trust,
		Pinned:      rules.pinned,
		Recorded:    rules.recorded,
		Returning:   func(name string, id ca.Identity) ([][]byte, bool) { return returning(m.store.View(), name, id) },
		Early:       func(name string, id ca.Identity) bool { return mayBeEarly(m.store.View(), name, id) },
		Judge:       rules.judge,
		Allow:       rules.allow,
		Refused:     rules.refused,
		Handlers: map[string]func(context.Context, *door.Conn){
			warden.DoorRaft: func(_ context.Context, c *door.Conn) {
				defer m.origins.Begin(c.ID.NodeID, c.Remote)()
				m.transport.Serve(c, c.ID.NodeID)
			},
			warden.DoorPeer:    peerListener.Handle,
			warden.DoorNode:    rules.serveNode,
			warden.DoorJoin:    func(ctx context.Context, c *door.Conn) { rules.serveJoin(ctx, joins, c) },
			warden.DoorControl: admitted.Handle,
		},
		Operators: &door.Operators{Admit: operators.admit, Keep: operators.keep, Refuse: refused.Handle},
		Logger:    m.logger.With("part", "door"),
	})
	m.serving.Store(m.doors)
	watch := m.store.Watch(api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_CLUSTER, api.Kind_KIND_OPERATOR)
	parent := ctx
	g, ctx := errgroup.WithContext(parent)
	g.Go(func() error { return m.doors.Serve(ctx, listener) })
	g.Go(func() error { return serveUntil(ctx, peerServer, peerListener) })
	g.Go(func() error { return serveOperators(ctx, calls.server(), admitted) })
	g.Go(func() error { return serveUntil(ctx, refusalServer(), refused) })
	g.Go(func() error { return m.serveDocker(ctx, operators, calls) })
	g.Go(func() error { return m.dispatcher.Run(ctx) })
	g.Go(func() error { return m.rejudge(ctx, watch) })
	g.Go(func() error { m.reporter.Run(ctx); return nil })
	g.Go(func() error { m.lease.Watch(ctx, m.closeSessions); return nil })
	g.Go(func() error { return m.keepAddress(ctx) })
	g.Go(func() error { m.keepAuditCopy(ctx); return nil })
	issuers := func() []*api.OIDCIssuer { return m.store.View().Cluster().GetOidcIssuers() }
	g.Go(func() error { m.idTokens.Run(ctx, issuers, m.logger); return nil })
	g.Go(func() error { m.backups.Run(ctx); return nil })
	g.Go(func() error { return m.control.SendNotes(ctx) })
	changes := m.store.LeaderChanges()
	g.Go(func() error { m.peers.Follow(ctx, changes); return nil })
	g.Go(func() error { return m.lead(ctx) })
	err := g.Wait()
	m.peers.Close()
	sctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if cerr := m.store.Close(sctx); cerr != nil {
		m.logger.Error("failed to close the state", "error", cerr)
	}
	m.transport.Close()
	if parent.Err() != nil {
		return // Stop was called.
	}
	m.mu.Lock()
	m.err = err
	m.mu.Unlock()
}

func serveUntil(ctx context.Context, s *grpc.Server, l net.Listener) error {
	stop := context.AfterFunc(ctx, s.Stop)
	defer stop()
	if err := s.Serve(l); err != nil && ctx.Err() == nil {
		return err
	}
	return nil
}

// Stop hands leadership over, shuts the manager down, and waits until it has ended or ctx ends.
func (m *Manager) Stop(ctx context.Context) error {
	m.store.Resign(ctx) // while the connections to the other managers are still open
	m.cancel(warden.Errorf(warden.CodeUnavailable, "", "the manager stops"))
	select {
	case <-m.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Demoted tells the manager that its node has received a worker's leaf. Call it once, before Stop.
func (m *Manager) Demoted() { close(m.lost) }

// RoleLost returns a channel that Demoted closes.
func (m *Manager) RoleLost() <-chan struct{} { return m.lost }

// Done returns a channel that is closed when the manager has ended. Err then returns the reason.
func (m *Manager) Done() <-chan struct{} { return m.done }

// Err returns the error that ended the manager, or nil if Stop ended it.
func (m *Manager) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// Control returns the service of the operator's API, for the local socket.
func (m *Manager) Control() *control.Server { return m.control }

// Keys returns the keys of the cluster.
func (m *Manager) Keys() *clusterkeys.Keys { return m.keys }

// Store returns the replicated state.
func (m *Manager) Store() *store.Store { return m.store }

// Ready reports whether the replica has caught up with a leader since it started. Until then, only
// the raft door is open.
func (m *Manager) Ready() bool { return m.lease.Ready() }

// AwaitReady waits until the manager is ready, the manager has ended, or ctx ends.
func (m *Manager) AwaitReady(ctx context.Context) {
	select {
	case <-m.lease.Begun():
	case <-m.done:
	case <-ctx.Done():
	}
}

// LockChanged triggers an immediate report to the leader of how this node's keys are sealed.
func (m *Manager) LockChanged() { m.reporter.Ask() }

// CaughtUpSince reports whether the replica has applied everything that the leader had committed at
// some moment after t.
func (m *Manager) CaughtUpSince(t time.Time) bool { return m.lease.CaughtUpSince(t) }

// catchUp returns nil when the replica has every change that was committed before since.
func (m *Manager) catchUp(ctx context.Context, since time.Time) error {
	if m.lease.CaughtUpSince(since) {
		return nil
	}
	return m.reporter.CatchUp(ctx)
}

// sendReport sends a report to the leader, which may be this manager.
func (m *Manager) sendReport(ctx context.Context, req *api.ReportRequest) (*api.ReportReply, error) {
	if m.store.IsLeader() {
		return m.leader.Report(ctx, m.cfg.NodeID, req)
	}
	var reply *api.ReportReply
	err := m.peers.Ask(ctx, func(ctx context.Context, leader api.PeerClient) (err error) {
		reply, err = leader.Report(ctx, req)
		return err
	})
	return reply, err
}

// closeSessions closes the sessions of all nodes and the connections of all operators after the
// lease is lost, so that they move to another manager.
func (m *Manager) closeSessions() {
	m.logger.Warn("closed the sessions of all nodes: no answer from a leader", "for", warden.LeaseHold)
	m.doors.CutDoor(warden.DoorNode, warden.Errorf(warden.CodeUnavailable, "keeping sessions open", "no answer from a leader for %s", warden.LeaseHold))
	m.doors.CutDoor(warden.DoorControl, m.explain(errNoLease))
}

// lead runs the leader's components whenever this manager leads, until ctx ends.
func (m *Manager) lead(ctx context.Context) error {
	changes := m.store.LeaderChanges()
	for ctx.Err() == nil {
		if !m.store.IsLeader() {
			select {
			case <-ctx.Done():
			case <-changes:
			}
			continue
		}
		m.asLeader(ctx, changes)
	}
	return nil
}

func (m *Manager) asLeader(ctx context.Context, changes <-chan struct{}) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	// A non-voter may get its vote as soon as its clock is known, so wake the membership then.
	asking.Go(func() { m.clocks.Ask(ctx, m.store, m.transport.Clock, m.members.Ask) })
	// This call serves one term only, so that no state in memory carries over to another term.
	term := m.store.Term()
	start := time.Now()
	bctx, bcancel := context.WithTimeout(ctx, 10*time.Second)
	err := m.store.Barrier(bctx)
	bcancel()
	if err != nil {
		select {
		case <-ctx.Done():
		case <-changes:
		case <-time.After(100 * time.Millisecond):
		}
		return
	}
	m.logger.Info("became leader", "term", term)
	members, _ := m.store.Configuration() // Raft answers from memory, without an error.
	var managers []string
	for _, member := range members {
		managers = append(managers, member.ID)
	}
	m.leader.Begin(time.Now(), managers...)
	m.lease.Renew(start)
	m.lease.Begin()
	m.reporter.Ask()
	var loops sync.WaitGroup
	loops.Go(func() { m.members.Run(ctx) })
	loops.Go(func() { m.leader.Run(ctx) })
	loops.Go(func() { m.clocks.Yield(ctx, m.store) })
	loops.Go(func() {
		// The loops below propose changes, which the store refuses until the cluster has reached
		// warden.OldestVersion. The version never falls again.
		if !m.awaitCluster(ctx, isRaised) {
			return
		}
		loops.Go(func() { m.housekeeping(ctx) })
		loops.Go(func() { m.keepFingerprints(ctx) })
		loops.Go(func() { endGrants(ctx, m.store, store.System("grants", m.cfg.NodeID), m.logger) })
		loops.Go(func() { m.rotateDue(ctx) })
		loops.Go(func() { m.tendWorkloadCA(ctx) })
		// The loops below remove images, nodes and tasks. They start only after the hold, because
		// the state of a restored cluster may be outdated until then.
		if !m.awaitCluster(ctx, isResumed) {
			return
		}
		loops.Go(func() { m.tidyImages(ctx) })
		loops.Go(func() { m.endRotations(ctx) })
		loops.Go(func() { m.stepWorkloadCA(ctx) })
		loops.Go(func() { m.control.ExpireHolds(ctx) })
		loops.Go(func() { m.control.Renew(ctx, m.outputs.Collect) })
		err = m.newOrchestrator().Run(ctx)
	})
	for m.store.IsLeader() && m.store.Term() == term && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-changes:
		}
	}
	cancel()
	loops.Wait()
	if err != nil {
		m.logger.Error("a task of the leader failed", "error", err)
	}
	m.logger.Info("stopped leading", "term", term)
}

func (m *Manager) newOrchestrator() *orchestrator.Orchestrator {
	return orchestrator.New(orchestrator.Config{
		Store: m.store, Liveness: m.leader.Liveness, Absence: m.leader.Absence, LivenessChanged: m.leader.Changed, NodeID: m.cfg.NodeID,
		Leases: m.leader.Leases, Counts: &m.counts.rounds, Logger: m.logger.With("part", "orchestrator"),
	})
}

// rejudge checks the open connections again after each committed change of a record, so that the
// change takes effect at once.
func (m *Manager) rejudge(ctx context.Context, w *store.Watcher) error {
	defer w.Close()
	for {
		ch, err := w.Next(ctx)
		if err != nil {
			return nil
		}
		m.cut(ch)
		// Report only after the cut, because the leader takes the report as confirmation that the
		// connections are closed.
		if ch.Resync || m.concernsManagers(ch.Keys) {
			m.reporter.Ask()
			m.members.Ask()
		}
	}
}

// cut closes the connections that are not allowed after the changes.
func (m *Manager) cut(ch store.Changes) {
	m.peers.Rejudge()
	m.hangUp()
	if ch.Resync {
		m.doors.Rejudge("")
		return
	}
	for _, k := range ch.Keys {
		// An issuing CA may have been distrusted, so check all nodes.
		if k.Kind == api.Kind_KIND_CLUSTER {
			k.ID = ""
		}
		m.doors.Rejudge(k.ID)
	}
}

// concernsManagers reports whether any of the changes affects raft's membership, or is one that the
// leader waits for every manager to apply. The join, renewal or description of a worker is not such
// a change.
func (m *Manager) concernsManagers(keys []store.Key) bool {
	v := m.store.View()
	return slices.ContainsFunc(keys, func(k store.Key) bool {
		n := v.Node(k.ID)
		return k.Kind != api.Kind_KIND_NODE || n == nil || n.WasManager
	})
}

// Managers returns the list of managers that is sent to nodes and to joining hosts.
func (m *Manager) Managers() *api.ManagerList { return peers.List(m.store.View()) }

// hangUp closes this manager's outgoing raft connections to nodes that have stopped being managers.
// A connection stays open while the node is still a member of raft. A leader of an older version
// demotes or evicts a manager without removing its vote first, so an election may need that vote.
func (m *Manager) hangUp() {
	members, err := m.store.Configuration()
	if err != nil {
		return // The store is closing, which closes its connections too.
	}
	m.transport.HangUp(func(id string) bool {
		return m.peers.May(id) != nil && !slices.ContainsFunc(members, func(member store.Member) bool { return member.ID == id })
	})
}

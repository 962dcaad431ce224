package daemon

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/autolock"
	"warden/backup"
	"warden/ca"
	"warden/discovery"
	"warden/dockertls"
	"warden/executor"
	"warden/guard"
	"warden/guard/ledger"
	"warden/identity/workloadapi"
	"warden/internal/courier"
	"warden/internal/durable"
	"warden/internal/state/tally"
	"warden/manager"
)

// journalSocket is where journald takes records in its native protocol.
const journalSocket = "/run/systemd/journal/socket"

// Config holds the settings of `warden run`.
type Config struct {
	StateDir     string
	Listen       string // host:port that a manager listens on
	Advertise    string // address for other nodes to dial; detected if empty
	Socket       string
	DockerSocket string // path of a socket that serves Docker's API; off if empty
	Hostname     string // if empty, the host's current name is used
	EngineLabels map[string]string
	// GenericResources holds, for each kind of resource, the amount that tasks on this node can
	// reserve.
	GenericResources map[string]int64
	Version          string
	Executor         executor.Executor
	// EngineVolumes returns the names of the volumes of the host's Docker Engine. It may be nil,
	// and must not block.
	EngineVolumes func() []string
	// Metrics is the address that serves metrics, in the syntax of plainhttp.Purpose.Address. If it
	// is empty, metrics are not served.
	Metrics string
	// CRL is the address that serves revocation lists, in the same syntax as Metrics.
	CRL    string
	Logger *slog.Logger

	// DockerListen is the host:port at which a manager serves Docker's API over TLS, or empty.
	DockerListen string
	// DockerFiles holds the files of the user's own CA for that port, or is nil.
	DockerFiles *dockertls.Files

	// Discovery is asked when no known manager answers, and a manager registers there. It may be
	// nil.
	Discovery *discovery.Source
	// JoinTokenFile is the file with the token with which a new node joins by itself, or empty. It
	// needs Discovery.
	JoinTokenFile string
	// GuardKeyFile is the file with the zone key with which the node joins by itself, or empty.
	// GuardPin is the pin for that join. A node that has joined uses its stored pin and keys.
	GuardKeyFile string
	GuardPin     guard.Hash

	// UnlockProgram is the absolute path of the program with which a manager unlocks itself if the
	// cluster allows that, or empty.
	UnlockProgram string
	// Seal is SealTPM, SealOff or empty. With SealTPM, a manager without an UnlockProgram uses the
	// TPM in its place.
	Seal string
	// TPMDevice names the host's TPM, in the syntax of WARDEN_TPM2_DEVICE. Empty means the first.
	TPMDevice string

	// LogTLSDir holds the TLS files for the receivers of logs; see agent.LogForwarding.
	LogTLSDir string

	// RegistryMirrors are the mirrors that a manager asks for digests; see image.Mirrors.
	RegistryMirrors []string
	// Backups is the schedule of backups that the node keeps while it is a manager.
	Backups backup.Plan

	// Network starts the network process, or attaches to a running one, and keeps the process alive
	// until ctx ends. The process is not stopped when ctx ends. The daemon calls Network if the
	// node belongs to a cluster, even while the node is locked. If Network is nil, the node
	// supports no networks.
	Network func(ctx context.Context) (Network, error)
	// GuardedNetwork replaces Network on a guarded node, whose network must follow the ledger.
	GuardedNetwork func(ctx context.Context, l *ledger.Ledger) (Network, error)
}

// hostname returns the name that the node reports. It drops unprintable characters from the host's
// name, because that name can contain any bytes and protobuf strings must be valid UTF-8.
func (c Config) hostname() string {
	if c.Hostname != "" {
		return c.Hostname
	}
	name, err := os.Hostname()
	if err != nil {
		c.Logger.Warn("could not read the host name", "error", err)
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsGraphic(r) && r != utf8.RuneError {
			return r
		}
		return -1
	}, name)
}

// env is what all parts of a daemon share. Its fields never change.
type env struct {
	cfg       Config
	logger    *slog.Logger
	dir       stateDir
	addresses addresses
	node      *nodeState
}

// Daemon is one node. It takes the node from one state to the next, and leaves every other job to
// one of its parts. Safe for concurrent use.
type Daemon struct {
	env
	ctx      context.Context // the context of Run
	failed   chan error      // receives the error that ends the daemon
	evicting sync.WaitGroup  // the calls of evict

	finder   finder
	guard    hostGuard
	ports    ports
	unlocker unlocker
	seal     hostSeal
	autoJoin autoJoiner
	report   reporter
	verdicts *verdicts

	// op serialises init, join, leave, unlock and changes of role. It is held across their I/O, and
	// guards the fields below.
	op      sync.Mutex
	network networkClient
	sealer  *autolock.Sealer // encrypts the running manager's state
	stop    func()           // stops the agent and waits for it

	unanswered unansweredJoin
}

func newDaemon(ctx context.Context, cfg Config) *Daemon {
	e := env{cfg: cfg, logger: cfg.Logger, dir: stateDir{cfg.StateDir, cfg.Logger},
		addresses: addresses{cfg.Listen, cfg.Advertise, new(atomic.Pointer[string]), cfg.Logger},
		node:      &nodeState{current: snapshot{state: StateUninitialized}}}
	d := &Daemon{env: e, ctx: ctx, failed: make(chan error, 1),
		finder: finder{env: e}, guard: hostGuard{e}, ports: ports{env: e}, network: networkClient{env: e}}
	d.unlocker = unlocker{env: e, op: &d.op, start: d.start}
	d.unlocker.trying, d.unlocker.stopTrying = context.WithCancel(ctx)
	d.seal = hostSeal{env: e, op: &d.op, start: d.start, wake: make(chan struct{}, 1)}
	d.autoJoin = autoJoiner{env: e, op: &d.op, guard: &d.guard, enter: d.enter}
	d.verdicts = newVerdicts((&local{d: d}).findings)
	d.report = reporter{env: e, finder: &d.finder, ports: &d.ports, unlocker: &d.unlocker, seal: &d.seal, autoJoin: &d.autoJoin}
	return d
}

// Run runs the daemon until ctx ends. Tasks keep running after it returns. It fails if the state
// directory, the socket or the port cannot be used. If the state directory causes CodeCorrupt,
// CodeForeign or CodePermissions, nothing was changed.
func Run(ctx context.Context, cfg Config) error {
	err := run(ctx, cfg)
	return cmp.Or(cfg.blameOwner(err), err)
}

func run(ctx context.Context, cfg Config) error {
	d := newDaemon(ctx, cfg)
	if err := durable.MkdirPrivate(cfg.StateDir); err != nil {
		return cfg.adviseUser(err, "--state-dir")
	}
	unlock, err := lockDir(filepath.Join(cfg.StateDir, lockFile))
	if err != nil {
		return err
	}
	defer unlock()
	socket, err := cfg.listenSocket(cfg.Socket, "--socket")
	if err != nil {
		return err
	}
	defer socket.Close()
	var docker net.Listener
	if cfg.DockerSocket != "" {
		if docker, err = cfg.listenSocket(cfg.DockerSocket, "--docker-socket"); err != nil {
			return err
		}
		defer docker.Close()
	}
	d.op.Lock() // load may schedule another attempt to start the manager
	err = d.load()
	d.op.Unlock()
	if err != nil {
		d.shutDown()
		return err
	}
	stopShowing, err := d.showOutside(ctx)
	if err != nil {
		d.shutDown()
		return err
	}
	defer stopShowing()
	calls := &localAPI{d.node, &local{d: d}, &d.report}
	stopDocker := d.serveDocker(ctx, docker, calls)
	d.logger.Info("started", "state", d.node.now().state, "state_dir", cfg.StateDir, "socket", cfg.Socket, "version", cfg.Version)
	stopDiscovery := d.startDiscovery(ctx)
	stopAutoUnlock := d.unlocker.startAutoUnlock()
	stopSealing := background(ctx, d.seal.run)
	server := calls.socketServer()
	served := make(chan error, 1)
	go func() { served <- server.Serve(socket) }()
	select {
	case <-ctx.Done():
		err = nil
	case err = <-d.failed:
	case err = <-served:
	}
	server.Stop()
	stopDocker()
	stopDiscovery()
	stopAutoUnlock()
	stopSealing()
	d.shutDown()
	d.logger.Info("stopped")
	return err
}

// shutDown stops all parts of the daemon. It lets a leave or an eviction finish, so that a node
// without a cluster has no network left on its host.
func (d *Daemon) shutDown() {
	d.op.Lock()
	d.halt() // After this, the agent reports no eviction.
	d.op.Unlock()
	d.evicting.Wait()
	d.op.Lock()
	defer d.op.Unlock()
	d.halt() // A call that waited for op may have started the node.
	d.network.end(false)
}

// load reads the state directory, and starts the node in the state that it finds there.
func (d *Daemon) load() error {
	if err := d.dir.settleRestore(); err != nil {
		return err
	}
	path := d.dir.file(keyFile)
	kf, err := autolock.ReadKeyFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.dir.orphaned(); err != nil {
			return err
		}
		d.network.removeOrphaned(d.ctx)
		// Clean up after an interrupted init, leave or eviction.
		return d.dir.wipe(d.cfg.Executor)
	}
	if err != nil {
		return d.dir.advise(err)
	}
	if !kf.Guarded {
		if err := d.guard.checkUnguardedMember(); err != nil {
			return err
		}
	}
	d.addresses.restore(d.cfg.StateDir)
	if kf.Role == ca.RoleManager {
		// A locked manager reports a missing log before anyone fetches the unlock key.
		if err := d.dir.checkLog(); err != nil {
			return err
		}
	}
	// A crash may have left unfinishedFile behind. If that file stayed, a later loss of the key
	// file would wipe the node.
	if d.dir.has(unfinishedFile) {
		if err := d.dir.unmark(); err != nil {
			return err
		}
	}
	switch {
	case !kf.Locked:
		id, err := kf.Identity()
		if err != nil {
			return err
		}
		return d.start(id, nil, false)
	case kf.Role == ca.RoleWorker:
		if id, ok := d.seal.openAtStart(d.ctx, kf); ok {
			return d.start(id, nil, false)
		}
	case d.cfg.unlocksWith() == "" || !kf.HasHostKey():
		d.logger.Warn("locked: needs the unlock key", "unlock_key_id", kf.KeyID)
	}
	return d.startLocked(kf)
}

// startLocked runs the parts of a node that need no key. Its tasks keep running.
func (d *Daemon) startLocked(kf *autolock.KeyFile) error {
	inbox, err := courier.NewInbox()
	if err != nil {
		return err
	}
	d.unlocker.shares.expect(kf.KeyID, d.dir.readShares())
	d.node.set(func(s *snapshot) { s.state, s.locked, s.inbox = StateLocked, kf, inbox })
	// A guarded network needs the zone keys. Without them, it stays as the last daemon left it.
	if !kf.Guarded {
		d.network.start(d.ctx)
		d.ports.reserve(d.ctx, d.network.running, kf.Role)
	}
	d.guardTasks(kf)
	return nil
}

// background runs each job in a goroutine. stop ends their context and waits for them.
func background(ctx context.Context, jobs ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, job := range jobs {
		running.Go(func() { job(ctx) })
	}
	return func() { cancel(); running.Wait() }
}

// start runs the node with the identity id. The key file is sealed to the recipient to, which is
// nil without autolock. The caller holds d.op.
//
// automatic is set if the unlock program has opened the key file. The
// node then stays locked if another manager reports that the cluster forbids automatic unlock.
func (d *Daemon) start(id autolock.Identity, to *autolock.Recipient, automatic bool) error {
	i, err := openIdentity(d.cfg.StateDir, id, to)
	if err != nil {
		return err
	}
	if id.Role != ca.RoleManager && len(i.managers.Managers) == 0 {
		return d.dir.unusableList(id.Role, errors.New("the file is missing or names no manager"))
	}
	d.node.set(func(s *snapshot) { s.identity = i })
	if id.Role == ca.RoleManager {
		if forbidden := d.askLock(i); forbidden && automatic {
			d.node.set(func(s *snapshot) { s.identity = nil })
			return errForbidden
		}
		// The network process may hold the manager's ports for a service.
		hadNetwork := d.network.running != nil
		d.network.start(d.ctx)
		if err := d.startManagerOrWait(); err != nil {
			if !hadNetwork {
				d.network.end(false)
			}
			d.node.set(func(s *snapshot) { s.identity = nil })
			return err
		}
	} else if err := d.dir.removeManagerFiles(); err != nil {
		d.node.set(func(s *snapshot) { s.identity = nil })
		return err
	}
	// The daemon may have crashed after writing the key file and before writing the certificate
	// file.
	if err := writeCert(d.cfg.StateDir, id.Chain); err != nil {
		d.logger.Warn("could not write the node's certificate for other programs", "error", err)
	}
	if err := d.dir.markJoined(); err != nil {
		d.logger.Warn("could not write to the state directory", "error", err)
	}
	d.network.start(d.ctx)
	d.ports.reserve(d.ctx, d.network.running, id.Role)
	d.startAgent()
	d.unlocker.shares.forget()
	d.node.set(func(s *snapshot) { s.state, s.message, s.locked, s.inbox = StateRunning, "", nil, nil })
	d.unlocker.stopTrying()
	d.seal.last.set(nil)
	d.seal.demotion.set(nil)
	d.seal.kick()
	return nil
}

func (d *Daemon) managerConfig(i *identity) manager.Config {
	id, sealer := i.sealed()
	return manager.Config{
		ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: d.dir.file(raftDir), Listen: d.addresses.listen(),
		Root: i.ownRoot, Handovers: i.keyHandovers, Sealer: sealer, Certificate: i.certificate,
		Known:      func() *api.ManagerList { l, _ := i.known(); return d.finder.leads.extend(l) },
		Lock:       func() *api.ManagerLock { return d.node.lockStatus(i) },
		Protection: func() *api.KeyProtection { return d.report.protection(i) },
		Duties:     func() *api.ManagerDuties { return d.verdicts.duties(&d.cfg) },
		Address:    func(inForce string) string { return d.addresses.now(i, inForce) },
		Facts:      d.report.facts,
		Obstacle:   d.report.obstacle,
		Logger:     d.logger,
		Mirrors:    d.cfg.RegistryMirrors,
		Backups:    d.cfg.Backups,
		Docker:     manager.DockerConfig{Listen: d.cfg.DockerListen, Files: d.cfg.DockerFiles, Version: d.cfg.Version},
	}
}

// startManager opens the replicated state and the manager's port. If the manager fails later, the
// daemon ends with that error.
func (d *Daemon) startManager() error {
	i := d.node.now().identity
	_, d.sealer = i.sealed()
	d.ports.reserve(d.ctx, d.network.running, ca.RoleManager)
	m, err := d.openManager(i)
	if err != nil {
		return err
	}
	loop := newLockLoop(d.env, &d.unlocker.program, m, i, d.sealer)
	d.node.set(func(s *snapshot) { s.manager, s.lockLoop = m, loop })
	go loop.run()
	go func() {
		<-m.Done()
		if err := m.Err(); err != nil {
			d.fail(warden.Wrap("running the manager", err))
		}
	}()
	if err := i.unmarkNewManager(d.sealer); err != nil {
		d.stopManager()
		return err
	}
	return nil
}

func (d *Daemon) fail(err error) {
	select {
	case d.failed <- err:
	default:
	}
}

// stopManager stops the manager, if one runs. A leader first hands its leadership over.
func (d *Daemon) stopManager() {
	now := d.node.now()
	m, loop := now.manager, now.lockLoop
	d.node.set(func(s *snapshot) { s.manager, s.lockLoop = nil, nil })
	if m == nil {
		return
	}
	defer loop.end() // The loop may be writing the key file, which the caller may delete next.
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	if err := m.Stop(ctx); err != nil {
		d.logger.Error("failed to stop the manager in time", "error", err)
	}
}

// halt stops the agent and the manager. Tasks keep running.
func (d *Daemon) halt() {
	d.node.set(func(s *snapshot) { s.agent = nil })
	if d.stop != nil {
		d.stop()
		d.stop = nil
	}
	d.stopManager()
}

func (d *Daemon) startAgent() {
	if d.stop != nil { // set by guardTasks if the node was locked
		d.stop()
	}
	d.finder.attempts.ended() // Forget the refusals of an earlier identity.
	i, offline := d.node.now().identity, d.openOffline()
	id, _ := i.now()
	workloadAPI := workloadapi.New(d.logger.With("part", "workload-api"))
	d.report.workloadAPI.Store(workloadAPI)
	a := agent.New(agent.Config{
		NodeID: id.NodeID, ClusterID: id.ClusterID, Zone: func() string { _, leaf := i.now(); return leaf.Zone },
		Executor: d.cfg.Executor, Network: d.network.running, Describe: d.report.describe, Dial: d.finder.dial, Renew: i.renew, Install: d.install,
		SetManagers: func(l *api.ManagerList) {
			if err := i.setManagers(l); err != nil {
				d.logger.Error("failed to store the list of managers", "error", err)
			}
		},
		Evicted: d.evicted, Offline: heartbeats{offline, i}, ReadAPI: d.newReadAPI(id.NodeID, id.ClusterID), Logger: d.logger.With("part", "agent"),
		Guard:       i.ledger,
		Logs:        agent.LogForwarding{StateFile: d.dir.file(forwardedFile), TLSDir: d.cfg.LogTLSDir, Journal: journalSocket},
		Killed:      d.ports.whyKilled,
		WorkloadAPI: workloadAPI,
	})
	stop := background(context.Background(), func(ctx context.Context) {
		if err := a.Run(ctx); err != nil && ctx.Err() == nil && warden.CodeOf(err) != warden.CodeEvicted {
			d.fail(warden.Wrap("running the agent", err))
		}
	}, func(ctx context.Context) {
		d.finder.keepReconnecting(ctx, i, func() string { id, _ := a.Session(); return id })
	})
	d.node.set(func(s *snapshot) { s.agent = a })
	d.stop = func() { stop(); offline.save() }
}

// install stores a renewed leaf. If the leaf changes the node's role, the manager is started or
// stopped in the background, so that the reply is not held up.
func (d *Daemon) install(r *api.InstallRequest) error {
	i, _, _ := d.node.parts()
	if i == nil {
		return warden.Errorf(warden.CodeUninitialized, "installing a leaf", "the node has left its cluster")
	}
	roleChanged := false
	workerKey, err := d.seal.keyForDemotion(d.ctx, i, r.Role)
	if err == nil {
		roleChanged, err = i.install(r, workerKey)
	}
	d.report.installs.Add("", tally.Result(string(warden.CodeOf(err))))
	if err != nil {
		// If the leaf is not valid yet or has expired, a clock is wrong. That is no sign of a
		// hostile manager.
		if code := warden.CodeOf(err); i.ledger != nil && ledger.IsRefusal(err) && code != warden.CodeClock && code != warden.CodeExpired {
			d.guard.refuse(err)
		}
		return err
	}
	if loop := d.node.now().lockLoop; loop != nil {
		loop.kick() // the leaf may have come with a newer lock state
	}
	if err := i.setManagers(r.Managers); err != nil {
		return err
	}
	if roleChanged {
		go d.follow(i)
	}
	return nil
}

// follow starts or stops the manager after a change of role. It reads the current role, because the
// goroutine of a later change may have run first.
func (d *Daemon) follow(i *identity) {
	d.op.Lock()
	defer d.op.Unlock()
	current, m, _ := d.node.parts()
	if current != i || d.ctx.Err() != nil {
		return
	}
	id, sealer := i.sealed()
	if m != nil && sealer == d.sealer {
		return // The node was a manager and still is.
	}
	if m != nil {
		m.Demoted()
		d.stopManager()
	}
	if err := d.dir.removeState(); err != nil { // The key that encrypted this state is gone.
		d.fail(warden.Wrap("removing the replicated state after a change of role", err))
		return
	}
	d.logger.Info("changed role", "role", id.Role)
	d.seal.kick()
	if id.Role != ca.RoleManager {
		d.ports.reserve(d.ctx, d.network.running, id.Role)
		return
	}
	if err := d.startManagerOrWait(); err != nil {
		d.fail(warden.Wrap("starting the manager after the promotion", err))
	}
}

// evicted is called by the agent after an eviction order, once the agent has stopped and wiped
// every task.
func (d *Daemon) evicted(r *api.EvictRequest) { d.evicting.Go(func() { d.evict(r) }) }

func (d *Daemon) evict(r *api.EvictRequest) {
	d.op.Lock()
	defer d.op.Unlock()
	i, _, _ := d.node.parts()
	if i == nil {
		return // The node has left the cluster meanwhile.
	}
	if id, _ := i.now(); id.NodeID != r.NodeId {
		return // The node has left and joined again, so the order is for its old identity.
	}
	if err := d.dir.markJoined(); err != nil {
		d.fail(err)
		return
	}
	d.halt()
	d.network.end(true)
	d.node.set(func(s *snapshot) {
		s.state, s.identity = StateEvicted, nil
		s.message = "the keys, state, tasks and secrets of node " + r.NodeId + " were deleted"
	})
	if err := d.dir.wipe(d.cfg.Executor); err != nil {
		d.fail(err)
		return
	}
	d.logger.Warn("this node was removed from its cluster: deleted its identity, state, tasks and secrets", "node_id", r.NodeId)
}

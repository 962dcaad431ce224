package daemon

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"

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
	"warden/internal/cpulevel"
	"warden/internal/durable"
	"warden/manager"
)

// States of a daemon, as Info reports them.
const (
	StateUninitialized = "uninitialized"
	StateLocked        = "locked"
	StateRunning       = "running"
	StateEvicted       = "evicted"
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

// Daemon is one node. Safe for concurrent use.
type Daemon struct {
	cfg    Config
	logger *slog.Logger
	ctx    context.Context // the context of Run
	failed chan error      // receives the error that ends the daemon
	disks  disks
	counts counts

	attempts attempts // results of recent attempts to open a session
	leads    leads
	// how the last search for managers, registration and attempt to join by itself have ended
	searched, registered, autoJoined outcome

	portless outcome  // why a new manager could not open its port
	killed   sync.Map // why the daemon has killed a task, by task ID

	program  programHealth
	evicting sync.WaitGroup // the calls of evict

	dir       stateDir
	addresses addresses
	shares    sharePool

	// op serialises init, join, leave, unlock and changes of role. It is held across their I/O.
	op      sync.Mutex
	sealer  *autolock.Sealer // encrypts the running manager's state; guarded by op
	unlocks []*api.AuditNote // attempts to unlock that are not yet in the audit log; guarded by op

	mu       sync.Mutex // guards all below; never held across I/O
	state    string
	message  string
	locked   *autolock.KeyFile
	inbox    *courier.Inbox // receives the unlock key; set only while locked
	identity *identity
	manager  *manager.Manager
	keeper   *lockKeeper // set while manager is set
	agent    *agent.Agent
	stop     func() // stops the agent and waits for it

	endAutoUnlock func() // stops the attempts to unlock automatically, and does not wait

	network      Network // nil if the node has no network
	leaveNetwork func()  // stops the client of the network process
}

func newDaemon(ctx context.Context, cfg Config) *Daemon {
	return &Daemon{cfg: cfg, logger: cfg.Logger, ctx: ctx, failed: make(chan error, 1), state: StateUninitialized, endAutoUnlock: func() {},
		dir: stateDir{cfg.StateDir, cfg.Logger}, addresses: addresses{cfg.Listen, cfg.Advertise, new(atomic.Pointer[string]), cfg.Logger}}
}

// Run runs the daemon until ctx ends. Tasks keep running after it returns. It fails if the state
// directory, the socket or the port cannot be used. If the state directory causes CodeCorrupt,
// CodeForeign or CodePermissions, nothing was changed.
func Run(ctx context.Context, cfg Config) error {
	d := newDaemon(ctx, cfg)
	if err := durable.MkdirPrivate(cfg.StateDir); err != nil {
		return err
	}
	unlock, err := lockDir(filepath.Join(cfg.StateDir, lockFile))
	if err != nil {
		return err
	}
	defer unlock()
	socket, err := listenSocket(cfg.Socket, "--socket", cfg.Logger)
	if err != nil {
		return err
	}
	defer socket.Close()
	var docker net.Listener
	if cfg.DockerSocket != "" {
		if docker, err = listenSocket(cfg.DockerSocket, "--docker-socket", cfg.Logger); err != nil {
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
	stopDocker := d.serveDocker(ctx, docker)
	d.logger.Info("started", "state", d.state, "state_dir", cfg.StateDir, "socket", cfg.Socket, "version", cfg.Version)
	stopDiscovery := d.startDiscovery(ctx)
	stopAutoUnlock := d.startAutoUnlock(ctx)
	server := d.socketServer()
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
	d.endNetwork(false)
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
		d.removeOrphanedNetwork()
		// Clean up after an interrupted init, leave or eviction.
		return d.dir.wipe(d.cfg.Executor)
	}
	if err != nil {
		return d.dir.advise(err)
	}
	if !kf.Guarded {
		if err := d.checkUnguardedMember(); err != nil {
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
	if kf.Locked {
		inbox, err := courier.NewInbox()
		if err != nil {
			return err
		}
		d.shares.expect(kf.KeyID, d.dir.readShares())
		d.set(func() { d.state, d.locked, d.inbox = StateLocked, kf, inbox })
		d.startNetwork() // Tasks keep running while the manager is locked.
		d.reservePorts(kf.Role)
		d.guardTasks(kf)
		if d.cfg.UnlockProgram == "" || !kf.HasHostKey() {
			d.logger.Warn("locked: needs the unlock key", "unlock_key_id", kf.KeyID)
		}
		return nil
	}
	id, err := kf.Identity()
	if err != nil {
		return err
	}
	return d.start(id, nil)
}

// parts returns the node's identity, manager and agent as of one moment. Each may be nil.
func (d *Daemon) parts() (*identity, *manager.Manager, *agent.Agent) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.identity, d.manager, d.agent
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

func (d *Daemon) set(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// start runs the node with the identity id. The key file is sealed to the recipient to, which is
// nil without autolock. The caller holds d.op, unless the socket is not served yet.
func (d *Daemon) start(id autolock.Identity, to *autolock.Recipient) error {
	return d.startNode(id, to, false)
}

// startNode implements start. automatic is set if the unlock program has opened the key file. The
// node then stays locked if another manager reports that the cluster forbids automatic unlock.
func (d *Daemon) startNode(id autolock.Identity, to *autolock.Recipient, automatic bool) error {
	i, err := openIdentity(d.cfg.StateDir, id, to)
	if err != nil {
		return err
	}
	if id.Role != ca.RoleManager && len(i.managers.Managers) == 0 {
		return d.dir.unusableList(id.Role, errors.New("the file is missing or names no manager"))
	}
	d.set(func() { d.identity = i })
	if id.Role == ca.RoleManager {
		if forbidden := d.askLock(i); forbidden && automatic {
			d.set(func() { d.identity = nil })
			return errForbidden
		}
		// The network process may hold the manager's ports for a service.
		hadNetwork := d.network != nil
		d.startNetwork()
		if err := d.startManagerOrWait(); err != nil {
			if !hadNetwork {
				d.endNetwork(false)
			}
			d.set(func() { d.identity = nil })
			return err
		}
	} else if err := d.dir.removeManagerFiles(); err != nil {
		d.set(func() { d.identity = nil })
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
	d.startNetwork()
	d.reservePorts(id.Role)
	d.startAgent()
	d.shares.forget()
	d.set(func() {
		d.state, d.message, d.locked, d.inbox = StateRunning, "", nil, nil
		d.endAutoUnlock()
	})
	return nil
}

func (d *Daemon) managerConfig(i *identity) manager.Config {
	id, sealer := i.sealed()
	return manager.Config{
		ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: d.dir.file(raftDir), Listen: d.addresses.listen(),
		Root: i.ownRoot, Handovers: i.keyHandovers, Sealer: sealer, Certificate: i.certificate,
		Known:      func() *api.ManagerList { l, _ := i.known(); return d.leads.extend(l) },
		Lock:       func() *api.ManagerLock { return d.lockStatus(i) },
		Protection: func() *api.KeyProtection { return d.protection(i) },
		Address:    func(inForce string) string { return d.addresses.now(i, inForce) },
		Facts:      d.facts,
		Obstacle:   d.obstacle,
		Logger:     d.logger,
		Mirrors:    d.cfg.RegistryMirrors,
		Backups:    d.cfg.Backups,
		Docker:     manager.DockerConfig{Listen: d.cfg.DockerListen, Files: d.cfg.DockerFiles, Version: d.cfg.Version},
	}
}

// startManager opens the replicated state and the manager's port. If the manager fails later, the
// daemon ends with that error.
func (d *Daemon) startManager() error {
	i := d.identity
	_, d.sealer = i.sealed()
	d.reservePorts(ca.RoleManager)
	m, err := d.openManager(i)
	if err != nil {
		return err
	}
	k := newLockKeeper(d, m, i, d.sealer)
	d.set(func() { d.manager, d.keeper = m, k })
	go k.run()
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
	d.mu.Lock()
	m, k := d.manager, d.keeper
	d.manager, d.keeper = nil, nil
	d.mu.Unlock()
	if m == nil {
		return
	}
	defer k.end() // The keeper may be writing the key file, which the caller may delete next.
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	if err := m.Stop(ctx); err != nil {
		d.logger.Error("failed to stop the manager in time", "error", err)
	}
}

// halt stops the agent and the manager. Tasks keep running.
func (d *Daemon) halt() {
	d.mu.Lock()
	stop := d.stop
	d.stop, d.agent = nil, nil
	d.mu.Unlock()
	if stop != nil {
		stop()
	}
	d.stopManager()
}

func (d *Daemon) startAgent() {
	d.mu.Lock()
	guard := d.stop // set by guardTasks if the manager was locked
	d.mu.Unlock()
	if guard != nil {
		guard()
	}
	d.attempts.ended() // Forget the refusals of an earlier identity.
	i, offline := d.identity, d.openOffline()
	id, _ := i.now()
	a := agent.New(agent.Config{
		NodeID: id.NodeID, ClusterID: id.ClusterID, Zone: func() string { _, leaf := i.now(); return leaf.Zone },
		Executor: d.cfg.Executor, Network: d.network, Describe: d.describe, Dial: d.dial, Renew: i.renew, Install: d.install,
		SetManagers: func(l *api.ManagerList) {
			if err := i.setManagers(l); err != nil {
				d.logger.Error("failed to store the list of managers", "error", err)
			}
		},
		Evicted: d.evicted, Offline: heartbeats{offline, i}, ReadAPI: d.newReadAPI(id.NodeID, id.ClusterID), Logger: d.logger.With("part", "agent"),
		Guard:       i.ledger,
		Logs:        agent.LogForwarding{StateFile: d.dir.file(forwardedFile), TLSDir: d.cfg.LogTLSDir, Journal: journalSocket},
		Killed:      d.whyKilled,
		WorkloadAPI: workloadapi.New(d.logger.With("part", "workload-api")),
	})
	stop := background(context.Background(), func(ctx context.Context) {
		if err := a.Run(ctx); err != nil && ctx.Err() == nil && warden.CodeOf(err) != warden.CodeEvicted {
			d.fail(warden.Wrap("running the agent", err))
		}
	}, func(ctx context.Context) {
		d.keepReconnecting(ctx, i, func() string { id, _ := a.Session(); return id })
	})
	d.set(func() {
		d.agent = a
		d.stop = func() { stop(); offline.save() }
	})
}

// install stores a renewed leaf. If the leaf changes the node's role, the manager is started or
// stopped in the background, so that the reply is not held up.
func (d *Daemon) install(r *api.InstallRequest) error {
	i, _, _ := d.parts()
	if i == nil {
		return warden.Errorf(warden.CodeUninitialized, "installing a leaf", "the node has left its cluster")
	}
	roleChanged, err := i.install(r)
	d.counts.installed(err)
	if err != nil {
		// If the leaf is not valid yet or has expired, a clock is wrong. That is no sign of a
		// hostile manager.
		if code := warden.CodeOf(err); i.ledger != nil && ledger.IsRefusal(err) && code != warden.CodeClock && code != warden.CodeExpired {
			d.refuse(err)
		}
		return err
	}
	d.mu.Lock()
	if d.keeper != nil {
		d.keeper.kick() // the leaf may have come with a newer lock state
	}
	d.mu.Unlock()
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
	d.mu.Lock()
	same, m := d.identity == i, d.manager
	d.mu.Unlock()
	if !same || d.ctx.Err() != nil {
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
	if id.Role != ca.RoleManager {
		d.reservePorts(id.Role)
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
	i, _, _ := d.parts()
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
	d.endNetwork(true)
	d.set(func() {
		d.state, d.identity = StateEvicted, nil
		d.message = "the keys, state, tasks and secrets of node " + r.NodeId + " were deleted"
	})
	if err := d.dir.wipe(d.cfg.Executor); err != nil {
		d.fail(err)
		return
	}
	d.logger.Warn("this node was removed from its cluster: deleted its identity, state, tasks and secrets", "node_id", r.NodeId)
}

// describe returns the description that the node sends to its manager.
func (d *Daemon) describe() *api.NodeDescription {
	i, _, _ := d.parts()
	var si unix.Sysinfo_t
	memory := int64(0)
	if err := unix.Sysinfo(&si); err == nil {
		memory = int64(si.Totalram) * int64(si.Unit)
	}
	var abilities []*api.Ability
	for _, kind := range []string{warden.KindHost, warden.KindImage} {
		a, able := d.cfg.Executor.Ability(kind)
		if !able {
			continue
		}
		abilities = append(abilities, &api.Ability{Kind: a.Kind, Executor: a.Executor, Trouble: agent.OneLine(a.Trouble),
			LimitsCpu: a.LimitsCPU, LimitsMemory: a.LimitsMemory, SharesRoot: a.SharesRoot, GrantsAny: a.GrantsAny,
			IdMax: a.IDMax, LacksFiles: a.LacksFiles, LacksBridge: a.LacksBridge, UnusedLogDriver: agent.OneLine(a.UnusedLogDriver)})
	}
	short, _ := d.lookAtDisks()
	var engineVolumes []string
	if d.cfg.EngineVolumes != nil {
		engineVolumes = d.cfg.EngineVolumes()
	}
	return &api.NodeDescription{
		Hostname: d.cfg.hostname(), Os: runtime.GOOS, Arch: runtime.GOARCH, ArchVariant: cpulevel.Highest(), NanoCpus: int64(runtime.NumCPU()) * 1e9, MemoryBytes: memory,
		EngineLabels: d.cfg.EngineLabels, GenericResources: d.cfg.GenericResources, Version: d.cfg.Version, Executor: d.cfg.Executor.Name(), SecretMounts: d.cfg.Executor.SecretMounts(),
		Advertise: d.addresses.reported(i), ApplyVersion: warden.ApplyVersion, Abilities: abilities, ShortDisks: short,
		ManagerPorts: portsOf(d.managerAddresses()), KernelVersion: kernelVersion(), EngineVolumes: engineVolumes,
	}
}

// kernelVersion returns the release of the kernel in a form that managers accept, or "".
func kernelVersion() string {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return ""
	}
	release := agent.OneLine(unix.ByteSliceToString(name.Release[:]))
	return strings.ToValidUTF8(release[:min(len(release), warden.NameMax)], "")
}

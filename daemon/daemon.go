// Package daemon is the life of one node: uninitialised, told by init or join what it is, locked or running, promoted,
// demoted, evicted, gone. It owns the state directory and the local socket, and wires the agent and, on a manager, the
// manager together.
//
// It trusts whoever may open the local socket (mode 0660, root and group warden), the files of its state directory only as
// far as they authenticate, and of the network nothing that the doors and handshakes have not proved.
package daemon

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/executor"
	"warden/internal/courier"
	"warden/internal/durable"
	"warden/manager"
)

// States of a daemon, as Info names them.
const (
	StateUninitialized = "uninitialized"
	StateLocked        = "locked"
	StateRunning       = "running"
	StateEvicted       = "evicted"
)

// Config is what `warden run` is told.
type Config struct {
	StateDir     string
	Listen       string // host:port of the manager's port
	Advertise    string // where others reach it; empty: found out
	Socket       string
	Hostname     string // empty: the host's own, as it changes
	EngineLabels map[string]string
	// GenericResources are how many things of each kind tasks of this node can reserve.
	GenericResources map[string]int64
	Version          string
	Executor         executor.Executor
	Metrics          string // where metrics are shown, as plainhttp.Purpose.Address takes it; empty: nowhere
	CRL              string // the same for revocation lists
	Logger           *slog.Logger

	// Network starts what connects tasks, or finds it running, and keeps it running until ctx ends; then it is left as it is. nil: this node
	// knows no networks. It is called for a node that belongs to a cluster, also while it is locked.
	Network func(ctx context.Context) (Network, error)
}

// hostname returns the name that the node goes by. A host's own name may be any bytes; messages carry text.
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
	ctx    context.Context // of Run
	failed chan error      // what ends the daemon
	counts counts

	attempts attempts // to open a session

	dir       stateDir
	addresses addresses

	op     sync.Mutex       // serialises init, join, leave, unlock, and changes of role; held across their I/O
	sealer *autolock.Sealer // what the running manager's state is sealed by; guarded by op

	mu       sync.Mutex // guards all below; never held across I/O
	state    string
	message  string
	locked   *autolock.KeyFile
	inbox    *courier.Inbox // where locked: for the unlock key
	identity *identity
	manager  *manager.Manager
	keeper   *lockKeeper // of manager
	agent    *agent.Agent
	stop     func() // ends the agent and waits

	network      Network // nil: none
	leaveNetwork func()  // ends its client
}

func newDaemon(ctx context.Context, cfg Config) *Daemon {
	return &Daemon{cfg: cfg, logger: cfg.Logger, ctx: ctx, failed: make(chan error, 1), state: StateUninitialized,
		dir: stateDir{cfg.StateDir, cfg.Logger}, addresses: addresses{cfg.Listen, cfg.Advertise, cfg.Logger}}
}

// Run is the daemon until ctx ends. Tasks go on when it returns. Errors: those of the state directory (CodeCorrupt,
// CodeForeign, CodePermissions: nothing was changed), of the socket and of the port.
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
	socket, err := listenSocket(cfg.Socket, cfg.Logger)
	if err != nil {
		return err
	}
	defer socket.Close()
	if err := d.load(); err != nil {
		return err
	}
	stopShowing, err := d.showOutside(ctx)
	if err != nil {
		d.halt()
		d.endNetwork(false)
		return err
	}
	defer stopShowing()
	d.logger.Info("started", "state", d.state, "state_dir", cfg.StateDir, "socket", cfg.Socket, "version", cfg.Version)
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
	d.op.Lock()
	defer d.op.Unlock()
	d.halt()
	d.endNetwork(false)
	d.logger.Info("stopped")
	return err
}

// load finds out what this node is from its state directory.
func (d *Daemon) load() error {
	path := d.dir.file(keyFile)
	kf, err := autolock.ReadKeyFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.dir.orphaned(); err != nil {
			return err
		}
		d.removeOrphanedNetwork()
		return d.dir.wipe(d.cfg.Executor) // what an init, a leave or an eviction left half done
	}
	if err != nil {
		return d.dir.advise(err)
	}
	if kf.Role == ca.RoleManager {
		// A locked manager reports a missing log before anyone fetches the unlock key.
		if err := d.dir.checkLog(); err != nil {
			return err
		}
	}
	// A crash may have left the mark. If it stayed, a later loss of the key file would wipe the node.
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
		d.set(func() { d.state, d.locked, d.inbox = StateLocked, kf, inbox })
		d.startNetwork() // tasks go on
		d.guardTasks(kf)
		d.logger.Warn("locked: needs the unlock key", "unlock_key_id", kf.KeyID)
		return nil
	}
	id, err := kf.Identity()
	if err != nil {
		return err
	}
	return d.start(id, nil)
}

func (d *Daemon) set(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// start runs the node that the identity makes it, whose key file is sealed to the recipient. d.op is held, or the socket not served
// yet.
func (d *Daemon) start(id autolock.Identity, to *autolock.Recipient) error {
	i, err := openIdentity(d.cfg.StateDir, id, to)
	if err != nil {
		return err
	}
	if id.Role != ca.RoleManager && len(i.managers.Managers) == 0 {
		return d.dir.unusableList(id.Role, errors.New("the file is missing or names no manager"))
	}
	d.set(func() { d.identity = i })
	if id.Role == ca.RoleManager {
		d.askLock(i)
		if err := d.startManager(); err != nil {
			d.set(func() { d.identity = nil })
			return err
		}
	} else if err := d.dir.removeManagerFiles(); err != nil {
		d.set(func() { d.identity = nil })
		return err
	}
	if err := writeCert(d.cfg.StateDir, id.Chain); err != nil { // a crash may have come between the key file and this one
		d.logger.Warn("could not write the node's certificate for other programs", "error", err)
	}
	d.startNetwork()
	d.startAgent()
	d.set(func() { d.state, d.message, d.locked, d.inbox = StateRunning, "", nil, nil })
	return nil
}

func (d *Daemon) managerConfig(i *identity) manager.Config {
	id, sealer := i.sealed()
	return manager.Config{
		ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: d.dir.file(raftDir), Listen: d.cfg.Listen,
		Root: i.ownRoot, Handovers: i.keyHandovers, Sealer: sealer, Certificate: i.certificate,
		Known:    func() *api.ManagerList { l, _ := i.known(); return l },
		Lock:     func() *api.ManagerLock { return d.lockStatus(i) },
		Address:  func(inForce string) string { return d.addresses.now(i, inForce) },
		Facts:    d.facts,
		Obstacle: d.obstacle,
		Logger:   d.logger,
	}
}

// startManager opens the state and the port, and watches that the manager lives.
func (d *Daemon) startManager() error {
	i := d.identity
	_, d.sealer = i.sealed()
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

// stopManager hands over and closes.
func (d *Daemon) stopManager() {
	d.mu.Lock()
	m, k := d.manager, d.keeper
	d.manager, d.keeper = nil, nil
	d.mu.Unlock()
	if m == nil {
		return
	}
	defer k.end() // it may be writing the key file, which goes next
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	if err := m.Stop(ctx); err != nil {
		d.logger.Error("failed to stop the manager in time", "error", err)
	}
}

// halt ends agent and manager; tasks go on.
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
	guard := d.stop // of a manager that was locked
	d.mu.Unlock()
	if guard != nil {
		guard()
	}
	d.attempts.ended() // Forget the refusals of an earlier identity.
	i, offline := d.identity, d.openOffline()
	id, _ := i.now()
	var network agent.Network
	if d.network != nil {
		network = d.network
	}
	a := agent.New(agent.Config{
		NodeID: id.NodeID, ClusterID: id.ClusterID, Zone: func() string { _, leaf := i.now(); return leaf.Zone }, Executor: d.cfg.Executor, Network: network, Describe: d.describe, Dial: d.dial, Renew: i.renew, Install: d.install,
		SetManagers: func(l *api.ManagerList) {
			if err := i.setManagers(l); err != nil {
				d.logger.Error("failed to store the list of managers", "error", err)
			}
		},
		Evicted: d.evicted, Offline: offline, Logger: d.logger.With("part", "agent"),
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil && ctx.Err() == nil && warden.CodeOf(err) != warden.CodeEvicted {
			d.fail(warden.Wrap("running the agent", err))
		}
	}()
	d.set(func() {
		d.agent = a
		d.stop = func() { cancel(); <-done; offline.save() }
	})
}

// install stores a renewed leaf. A change of role is followed once the answer is out.
func (d *Daemon) install(r *api.InstallRequest) error {
	d.mu.Lock()
	i := d.identity
	d.mu.Unlock()
	if i == nil {
		return warden.Errorf(warden.CodeUninitialized, "installing a leaf", "the node has left its cluster")
	}
	promoted, demoted, err := i.install(r)
	d.counts.installed(err)
	if err != nil {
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
	if promoted || demoted {
		go d.follow(i)
	}
	return nil
}

// follow starts or ends the manager after a change of role. It goes by the role of now, since a later change may come first.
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
		return // it was, and is, a manager
	}
	if m != nil {
		m.Demoted()
		d.stopManager()
	}
	if err := d.dir.removeState(); err != nil { // under a key that is gone
		d.fail(warden.Wrap("removing the replicated state after a change of role", err))
		return
	}
	d.logger.Info("changed role", "role", id.Role)
	if id.Role != ca.RoleManager {
		return
	}
	if err := d.startManager(); err != nil {
		d.fail(warden.Wrap("starting the manager after the promotion", err))
	}
}

// evicted is the agent's word that the order to wipe came, after it stopped and wiped every task.
func (d *Daemon) evicted(r *api.EvictRequest) { go d.evict(r) }

func (d *Daemon) evict(r *api.EvictRequest) {
	d.op.Lock()
	defer d.op.Unlock()
	d.mu.Lock()
	i := d.identity
	d.mu.Unlock()
	if i == nil {
		return // it left meanwhile
	}
	if id, _ := i.now(); id.NodeID != r.NodeId {
		return // it left and joined again: the order is for who it was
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

// describe is what the node says of itself.
func (d *Daemon) describe() *api.NodeDescription {
	d.mu.Lock()
	i := d.identity
	d.mu.Unlock()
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
			LimitsCpu: a.LimitsCPU, LimitsMemory: a.LimitsMemory, SharesRoot: a.SharesRoot, GrantsAny: a.GrantsAny})
	}
	return &api.NodeDescription{
		Hostname: d.cfg.hostname(), Os: runtime.GOOS, Arch: runtime.GOARCH, NanoCpus: int64(runtime.NumCPU()) * 1e9, MemoryBytes: memory,
		EngineLabels: d.cfg.EngineLabels, GenericResources: d.cfg.GenericResources, Version: d.cfg.Version, Executor: d.cfg.Executor.Name(), SecretMounts: d.cfg.Executor.SecretMounts(),
		Advertise: d.addresses.reported(i), ApplyVersion: warden.ApplyVersion, Abilities: abilities,
	}
}

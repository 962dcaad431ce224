package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/network"
	"warden/network/names"
	"warden/network/ready"
	"warden/network/rules"
	"warden/network/tunnel"
)

const (
	newsTime = 5 * time.Second // how long attach waits for a network state as new as the task
	mendTime = 5 * time.Second // interval between checks of the host
	beatTime = 5 * time.Second // interval between heartbeats to the daemon
	// firstTry is the first retry interval while the process cannot work. It is short because the
	// previous process may be about to exit.
	firstTry = 20 * time.Millisecond
	// After a check, the keeper rests for the check's duration multiplied by restPart. restMax
	// limits the rest, because repairs and key rotations wait for the next check.
	restPart = 20
	restMax  = 4 * time.Second
	// lifeTime is the minimum time between restarts of a tunnel's process, which may be in a crash
	// loop.
	lifeTime = time.Second
)

// restTime is the minimum time between two checks of the host, however often other programs change
// it. It is a variable so that a test can raise it.
var restTime = time.Second

// restAfter returns how long the keeper ignores changes on the host after a check that took the
// duration look.
func restAfter(look time.Duration) time.Duration { return max(restTime, min(restPart*look, restMax)) }

// keeper owns the node's network state, and keeps the host's rules, tunnels and DNS server in line
// with it.
type keeper struct {
	logger *slog.Logger
	status *status
	one    *one          // the lock on the host's network, or nil if this process lacks it
	wake   chan struct{} // signals that something on the host has changed
	died   chan struct{} // signals that the process of a tunnel has exited
	mended chan struct{} // signals that mend has run; from then on, made can be read without mu
	end    chan struct{} // closed to end run
	ended  chan struct{} // closed when run returns

	mu        sync.Mutex     // guards the fields below, and serializes changes to the host
	state     network.State  // as managers sent it; see believed
	guarded   *guarded       // nil unless the node is guarded; the pointer never changes
	batch     *network.Batch // the batch of the newest stream
	delta     network.Delta  // changes to state that are not applied to the host yet
	news      chan struct{}  // closed and replaced after each complete update of state
	attached  map[string]*attached
	made      *made // nil while the process cannot work on this host
	isStuck   bool  // claim could not take over the setup of an earlier process
	hasRules  bool  // made.rules has received the state, and must receive every later change
	isOpen    bool  // the host's network is at least partly set up
	works     bool  // the host's network is completely set up
	isRemoved bool  // remove has succeeded, so a late set, charter or task must set up nothing
	findings  []*api.NetworkFinding
	ports     ports
	trial     trial
}

// made holds the components that run the host's network.
type made struct {
	rules  *rules.Host
	tunnel *tunnel.Tunnels
	names  *names.Server
	ready  *ready.Watcher
}

// attached is a connected task of this node. The open file ns keeps the task's network namespace
// alive and the path from netns valid.
type attached struct {
	task     *api.Task
	ns       *os.File
	networks []string // the IDs under which managers send them
}

// ownNetns is the path of this process's network namespace.
const ownNetns = "/proc/thread-self/ns/net"

func (a *attached) netns() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), a.ns.Fd()) }

func newKeeper(version string, logger *slog.Logger) *keeper {
	k := &keeper{logger: logger, status: newStatus(version), wake: make(chan struct{}, 1), died: make(chan struct{}, 1), end: make(chan struct{}),
		ended: make(chan struct{}), news: make(chan struct{}), attached: map[string]*attached{}, ports: ports{held: map[port][]int{}}}
	k.guarded, k.mended = findGuarded(), make(chan struct{}, 1)
	if err := k.ports.programs.load(portsFile, time.Now()); err != nil {
		logger.Warn("could not read which ports the programs of this host had", "error", err)
	}
	k.look()
	go k.run()
	go k.beat() // ends when k.end is closed
	return k
}

// beat sends heartbeats to the daemon until the keeper is closed. It takes k.mu before each
// heartbeat, so the heartbeats stop if work on the host hangs.
func (k *keeper) beat() {
	tick := time.NewTicker(beatTime)
	defer tick.Stop()
	for {
		select {
		case <-k.end:
			return
		case <-tick.C:
		}
		_ = k.opened()
		k.status.beat()
	}
}

// call asks run to check the host soon.
func (k *keeper) call() { chans.Notify(k.wake) }

// run checks and repairs the host's network until the keeper is closed.
func (k *keeper) run() {
	defer close(k.ended)
	stop, err := watchHost(k.call)
	if err != nil {
		k.logger.Warn("cannot watch the network of this host, so repairs may take longer", "error", err)
	}
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel()
	probing.Go(func() { k.probePaths(ctx) }) // ends with ctx
	pause, rest := firstTry, time.Duration(0)
	var revive <-chan time.Time
	var revived time.Time
	// wait returns true after d or on a signal from wake, and false when the keeper is closed. It
	// restarts dead tunnels while it waits, because connections stall without them.
	wait := func(d time.Duration, wake <-chan struct{}) bool {
		for end := time.After(d); ; {
			select {
			case <-k.end:
				return false
			case <-end:
				return true
			case <-wake:
				return true
			case <-k.died:
				revive = time.After(time.Until(revived.Add(lifeTime)))
			case <-revive:
				revive, revived = nil, time.Now()
				k.revive()
			}
		}
	}
	for wait(rest, nil) && wait(pause, k.wake) {
		began := time.Now()
		k.look()
		rest = 0
		if k.opened() {
			rest = restAfter(time.Since(began))
		}
		if k.status.trouble() == "" {
			pause = mendTime
		} else {
			pause = min(2*pause, mendTime)
		}
	}
}

// revive restarts the tunnel processes that have exited.
func (k *keeper) revive() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.made == nil {
		return
	}
	if k.made.tunnel.Revive() != nil { // the next call of look reports the error
		chans.Notify(k.died)
		k.call()
	}
}

// look claims the host's network if it can, repairs the network, and updates the status.
func (k *keeper) look() {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := k.claim()
	if k.made != nil && !k.isRemoved {
		k.watchPrograms()
	}
	if err == nil && k.isOpen {
		err = errors.Join(k.mend(), k.made.rules.ShutIfUnfiltered())
	}
	k.report(err)
}

// report publishes the node's network status. A node that cannot run a network reports no tunnel
// key, and so gets no tasks that need one. With any other trouble, the keys are still reported and
// the tunnels keep working.
func (k *keeper) report(trouble error) {
	r := &api.NetworkReport{Ips: rules.HostIPs(), Withheld: k.ports.report()}
	if k.made != nil {
		trouble = cmp.Or(k.made.tunnel.Conflict(), trouble, k.guarded.trouble())
		r.Keys, r.Tunnel = k.made.tunnel.Keys(), k.made.tunnel.Kind()
	}
	if trouble != nil {
		r.Trouble = trouble.Error()
	}
	if r.Trouble != k.status.trouble() {
		k.logger.Info("the state of this node's network changed", "trouble", cmp.Or(r.Trouble, "none"))
	}
	k.status.report(r)
}

// claim takes charge of the host's network and creates k.made. Its error says why the process
// cannot work on this host.
func (k *keeper) claim() error {
	if k.isRemoved {
		return nil
	}
	if k.made != nil {
		k.one.takeName()
		return nil
	}
	if err := able(); err != nil {
		return err
	}
	if k.one == nil {
		one, err := takeNetwork()
		if err != nil {
			return err
		}
		k.one = one
	}
	if err := k.trial.able(); err != nil {
		return err
	}
	m := &made{names: names.New(names.Config{Log: k.logger, Resolvers: "/etc/resolv.conf"}), ready: ready.New(k.status.setReady)}
	dir, err := os.Getwd()
	if err == nil {
		m.rules, err = rules.New(rules.Config{Signed: k.guarded != nil})
	}
	if err == nil {
		m.tunnel, err = tunnel.New(tunnel.Config{Dir: dir, Logger: k.logger, Prepare: m.rules.Tunnel, Died: func() { chans.Notify(k.died) }})
	}
	if k.isStuck = err != nil; k.isStuck {
		m.close()
		return warden.Wrap("opening the network of this host", err)
	}
	k.made = m
	// An earlier process may have made the network, or the host may have loaded a saved ruleset.
	k.isOpen = len(m.rules.Tasks()) > 0 || m.tunnel.IsOpen() || m.rules.HasTable()
	err = k.enforce()
	if k.believed().Index == 0 {
		return err
	}
	return errors.Join(err, k.follow(k.believed().Everything()))
}

func hasCapability(pid, c int) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: int32(pid)}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[c/32].Effective&(1<<(c%32)) != 0
}

// close stops the keeper. The host's devices, routes and rules stay in place.
func (k *keeper) close() {
	close(k.end)
	<-k.ended
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ports.close()
	if k.made != nil {
		k.made.close()
	}
	k.release()
}

func (k *keeper) release() {
	if k.one != nil {
		k.one.release()
		k.one = nil
	}
}

func (m *made) close() {
	m.names.Close()
	m.ready.Close()
	if m.tunnel != nil {
		m.tunnel.Close()
	}
	if m.rules != nil {
		m.rules.Close()
	}
}

// have returns the index of each scope that the node knows.
func (k *keeper) have() map[string]uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.state.Have()
}

// tell calls send with sets that hold the node's whole network state. It holds no lock while
// sending, so a slow receiver blocks nothing.
func (k *keeper) tell(send func(*api.NetworkSet) error) error {
	k.mu.Lock()
	// The sets can be used without the lock, because their messages are immutable.
	all := slices.Collect(sets(&k.state))
	k.mu.Unlock()
	for _, set := range all {
		if err := send(set); err != nil {
			return err
		}
	}
	return nil
}

// begin starts a new stream of sets and invalidates the previous stream. Otherwise a late set from
// the old stream could change the state that the greeting describes.
func (k *keeper) begin() (greeting *api.NetworkAck, take func(*api.NetworkSet) error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	batch := &network.Batch{}
	k.batch = batch
	return k.state.Greeting(), func(set *api.NetworkSet) error {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.batch != batch {
			return warden.Errorf(warden.CodeUnavailable, "applying a network update", "a newer stream has replaced this one")
		}
		sets, err := batch.Add(set)
		if removal := k.state.Ahead(set); removal != nil {
			sets = append(sets, removal)
		}
		for i := 0; err == nil && i < len(sets); i++ {
			err = k.take(sets[i])
		}
		return err
	}
}

// take merges a set into the state. After the final set of an update, which has an index, it
// applies the accumulated changes to the host. The caller holds k.mu.
func (k *keeper) take(set *api.NetworkSet) error {
	d, err := k.state.Take(set)
	if err != nil {
		return err
	}
	k.delta = join(k.delta, d)
	if set.GetIndex() == 0 {
		return nil
	}
	d, k.delta = k.delta, network.Delta{}
	if err := k.believe(d); err != nil {
		k.report(err)
		k.call()
	}
	close(k.news)
	k.news = make(chan struct{})
	return nil
}

func join(a, b network.Delta) network.Delta {
	return network.Delta{Settings: a.Settings || b.Settings, Networks: append(a.Networks, b.Networks...), Peers: append(a.Peers, b.Peers...),
		Services: append(a.Services, b.Services...), Tasks: append(a.Tasks, b.Tasks...)}
}

// follow applies the changes that d lists to the host.
func (k *keeper) follow(d network.Delta) error {
	if k.made == nil || k.isRemoved {
		return nil
	}
	moved, err := k.made.tunnel.Apply(k.believed(), d)
	if d.Settings || len(d.Services) > 0 {
		err = errors.Join(err, k.hold())
	}
	k.made.names.Update(k.believed(), d)
	var failed error
	if k.hasRules {
		failed = k.move(d, moved)
	}
	if failed == nil && (k.isOpen || len(k.believed().Ports().Services) > 0) {
		failed = k.open()
	}
	err = errors.Join(err, failed)
	k.watchReady(d)
	if err == nil && d.Settings { // new settings may have caused a new tunnel key
		k.report(nil)
	}
	return err
}

// hold reserves the published ports on the host. It must run before the rules forward these ports
// to tasks.
func (k *keeper) hold() error {
	local := map[string]bool{}
	for _, a := range k.attached {
		local[a.task.GetServiceId()] = true
	}
	k.ports.tunnels = map[port]bool{}
	for _, key := range k.made.tunnel.Keys() {
		k.ports.tunnels[port{api.Protocol_PROTOCOL_UDP, key.GetPort()}] = true
	}
	if k.ports.hold(k.believed(), local) {
		k.call() // the next look reports the change
	}
	return k.made.rules.Withhold(k.ports.list())
}

// move applies d to the rules. It also updates the routes to the nodes in moved, whose tunnel
// device has changed.
func (k *keeper) move(d network.Delta, moved []string) error {
	scope := network.PeersScope(k.believed().Settings.GetZone())
	for _, id := range moved {
		d.Peers = append(d.Peers, network.Entry{Scope: scope, ID: id})
	}
	return k.made.rules.Apply(k.believed(), d, k.made.tunnel.Way)
}

// open sets up the tunnels, routes and rules that every connected host needs. Until the first call,
// Warden has set up no networking on the host.
func (k *keeper) open() error {
	if k.works {
		return nil
	}
	k.isOpen = true
	err := k.made.tunnel.Open()
	if err == nil {
		k.hasRules, err = true, k.move(network.Delta{Settings: true}, nil)
	}
	k.works = err == nil
	return err
}

// watchReady passes changed tasks to the readiness watcher. It also watches a local task again if
// the published ports of its service have changed.
func (k *keeper) watchReady(d network.Delta) {
	for _, e := range d.Tasks {
		k.made.ready.Know(e.ID, k.believed().Ports().Tasks[e.ID])
	}
	for _, e := range d.Services {
		if e.Scope != network.PortsScope(k.believed().Settings.GetZone()) {
			continue
		}
		for _, a := range k.attached {
			if a.task.GetServiceId() == e.ID {
				k.watch(a)
			}
		}
	}
}

func (k *keeper) watch(a *attached) {
	ports := k.believed().Ports().Services[a.task.GetServiceId()].GetPorts()
	if err := k.made.ready.Watch(a.task, ports, a.netns()); err != nil {
		k.logger.Error("cannot find out when a task is ready", "task_id", a.task.GetId(), "error", err)
	}
}

// mend repairs the parts of the host's network that other programs or failures have changed.
func (k *keeper) mend() error {
	// Keep the setup of an earlier process until a manager has sent the node's settings.
	if k.believed().Settings.GetAddress() == "" && (k.guarded == nil || k.believed().Index == 0) {
		return nil
	}
	if err := k.open(); err != nil {
		return err
	}
	held := k.hold()
	moved, err := k.made.tunnel.Mend()
	if len(moved) > 0 {
		err = errors.Join(err, k.move(network.Delta{}, moved))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for id, a := range k.attached { // A task may have started before its networks were known.
		k.made.rules.SetTaskMTU(id, k.mtuOf(a))
	}
	findings, merr := k.made.rules.Mend(ctx)
	k.findings = findings
	chans.Notify(k.mended)
	return errors.Join(held, err, merr)
}

// await waits until the network state is at least as new as the task's record. It gives up without
// an error after newsTime, because the last state stays in force while no manager is reachable.
func (k *keeper) await(ctx context.Context, task *api.Task) error {
	late := time.NewTimer(newsTime)
	defer late.Stop()
	for {
		k.mu.Lock()
		knows, has, news := k.state.Knows(task), k.state.Index, k.news
		k.mu.Unlock()
		if knows {
			return nil
		}
		select {
		case <-news:
		case <-late.C:
			k.logger.Warn("a task starts although the network state of its manager has not arrived", "task_id", task.GetId(), "index", has, "wanted", task.GetMeta().GetIndex())
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (k *keeper) attach(ctx context.Context, task *api.Task, netns string) error {
	const op = "connecting the task to the network"
	ns, err := os.Open(netns)
	if err != nil {
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	// This happens if the process in the path has exited and a program of the host has reused its
	// PID.
	if isOwn(ns) {
		ns.Close()
		return warden.Errorf(warden.CodeInvalid, op, "%s is the network namespace of the host", netns)
	}
	a := &attached{task: task, ns: ns}
	if err := k.await(ctx, task); err != nil {
		ns.Close()
		return warden.Wrap(op, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if ctx.Err() != nil { // the daemon has given up, and may have detached the task already
		ns.Close()
		return warden.Wrap(op, ctx.Err())
	}
	if k.isRemoved {
		ns.Close()
		return warden.Errorf(warden.CodeUnavailable, op, "the network process is ending")
	}
	if k.made == nil {
		ns.Close()
		return warden.Errorf(warden.CodeUnsupported, op, "%s", k.status.trouble())
	}
	// After a move, the state of the node's earlier zone would give the task that zone's egress
	// list.
	if zone, own := task.GetSpec().GetZone(), k.believed().Settings.GetZone(); zone != "" && own != "" && zone != own {
		ns.Close()
		return warden.Errorf(warden.CodeUnavailable, op, "the node does not have the network settings of zone %s yet", zone)
	}
	var signed []*api.PortConfig
	if a.task, signed, err = k.guarded.vet(task); err != nil {
		ns.Close()
		return warden.Wrap(op, err)
	}
	if old := k.attached[task.GetId()]; old != nil {
		if same(old.ns, ns) {
			ns.Close()
			return nil
		}
		k.letGo(old)
	}
	k.attached[task.GetId()], a.networks = a, task.GetSpec().NetworkIDs()
	if err := k.connect(a, signed); err != nil {
		k.letGo(a)
		return warden.Wrap(op, errors.Join(err, k.made.rules.Detach(task.GetId())))
	}
	return nil
}

// mtuOf returns the smallest MTU that one of the task's networks sets, or 0 if none does. A guarded
// node obeys managers here, because only they know whether a network's option counts.
func (k *keeper) mtuOf(a *attached) (least int) {
	for _, id := range a.networks {
		if scope := k.state.Scopes[id]; scope != nil && scope.Network.GetMtu() >= api.MinMTU {
			mtu := int(scope.Network.GetMtu())
			least = min(cmp.Or(least, mtu), mtu)
		}
	}
	return least
}

// isOwn reports whether the file is the network namespace of this process.
func isOwn(ns *os.File) bool {
	own, err := os.Open(ownNetns)
	if err != nil {
		return false
	}
	defer own.Close()
	return same(own, ns)
}

func same(a, b *os.File) bool {
	x, err := a.Stat()
	y, err2 := b.Stat()
	return err == nil && err2 == nil && os.SameFile(x, y)
}

// connect sets up the network of a task. signed has the task's ports on a guarded node.
func (k *keeper) connect(a *attached, signed []*api.PortConfig) error {
	if err := errors.Join(k.open(), k.hold()); err != nil {
		return err
	}
	if err := k.ports.refusal(k.believed().Ports().Services[a.task.GetServiceId()].GetPorts()); err != nil {
		return err
	}
	local := rules.Local{TaskID: a.task.GetId(), Address: a.task.GetAddress(), Service: a.task.GetServiceId(), Ports: signed,
		MTU: k.mtuOf(a), Sysctls: a.task.GetSpec().GetContainer().GetSysctls()}
	for _, n := range a.task.GetSpec().GetNetwork().GetNetworks() {
		local.Networks = append(local.Networks, n.GetNetworkId())
	}
	if err := k.made.rules.Attach(local, a.netns()); err != nil {
		return err
	}
	if err := k.made.names.Serve(a.task, a.netns()); err != nil {
		return err
	}
	k.watch(a)
	k.status.begin(&api.TaskReady{TaskId: a.task.GetId(), Ready: a.task.GetStatus().GetReady()})
	return nil
}

// letGo stops the DNS server and the readiness watcher for a task, and forgets the task.
func (k *keeper) letGo(a *attached) {
	id := a.task.GetId()
	k.made.ready.Stop(id)
	k.made.names.Stop(id)
	k.status.forget(id)
	a.ns.Close()
	delete(k.attached, id)
}

func (k *keeper) detach(task string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.made == nil {
		return nil
	}
	if a := k.attached[task]; a != nil {
		k.letGo(a)
	}
	return k.made.rules.Detach(task)
}

// drain waits until the task receives no new connections. It returns at once if the task is not
// attached.
func (k *keeper) drain(ctx context.Context, task string) error {
	k.mu.Lock()
	a := k.attached[task]
	if a == nil {
		k.mu.Unlock()
		return nil
	}
	ns, err := os.Open(a.netns()) // a second handle, because letGo may close a.ns
	k.mu.Unlock()
	if err != nil {
		return warden.Recode(warden.CodeInternal, "", err)
	}
	defer ns.Close()
	return ready.Quiet(ctx, (&attached{ns: ns}).netns())
}

// remove undoes the whole setup on this host, and then releases the lock on the host's network. The
// process must exit afterwards.
func (k *keeper) remove() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.made != nil {
		if err := k.undo(); err != nil {
			return err
		}
	}
	// An earlier process of this node may have started tunnels that this one has not found.
	dir, err := os.Getwd()
	if err == nil {
		err = tunnel.Forget(dir)
	}
	if err != nil {
		return warden.Wrap("removing the tunnels", err)
	}
	k.isRemoved = true
	k.release()
	return nil
}

// undo releases the tasks and the ports, and removes the rules and the tunnels.
func (k *keeper) undo() error {
	for _, a := range k.attached {
		k.letGo(a)
	}
	k.ports.close()
	k.ports.programs.reserve(nil)
	k.ports.programs.save()
	if !k.isOpen {
		return nil
	}
	err := errors.Join(k.made.rules.Remove(), k.made.tunnel.Remove())
	k.isOpen, k.hasRules, k.works = err != nil, false, false
	return err
}

// idle reports whether the process has set up nothing on this host, so that it can exit without any
// effect.
func (k *keeper) idle() bool { return !k.opened() }

func (k *keeper) opened() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.isOpen
}

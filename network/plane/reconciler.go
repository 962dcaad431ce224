package plane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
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
	// After a check, the reconciler rests for the check's duration multiplied by restPart. restMax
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

// restAfter returns how long the reconciler ignores changes on the host after a check that took the
// duration look.
func restAfter(look time.Duration) time.Duration { return max(restTime, min(restPart*look, restMax)) }

// reconciler owns the node's network state, and keeps the host's rules, tunnels and DNS server in
// line with it.
type reconciler struct {
	logger *slog.Logger
	status *status
	one    *one          // the lock on the host's network, or nil if this process lacks it
	wake   chan struct{} // signals that something on the host has changed
	died   chan struct{} // signals that the process of a tunnel has exited
	mended chan struct{} // signals that mend has run; from then on, made can be read without mu
	end    chan struct{} // closed to end run
	ended  chan struct{} // closed when run returns

	mu       sync.Mutex     // guards the fields below, and serializes changes to the host
	state    network.State  // as managers sent it; see believed
	guarded  *guarded       // nil unless the node is guarded; the pointer never changes
	batch    *network.Batch // the batch of the newest stream
	delta    network.Delta  // changes to state that are not applied to the host yet
	news     chan struct{}  // closed and replaced after each complete update of state
	attached map[string]*attached
	made     *made // nil while the process cannot work on this host
	isStuck  bool  // claim could not take over the setup of an earlier process
	// made.rules has received the state, and must receive every later change
	hasRules bool
	isOpen   bool // the host's network is at least partly set up
	works    bool // the host's network is completely set up
	// remove has succeeded, so a late set, charter or task must set up nothing
	isRemoved bool
	findings  []*api.NetworkFinding // what mend could not repair
	faults    []*api.NetworkFinding // the result of the survey
	ports     ports
	trial     trial

	privileged error // why dropPrivileges failed
}

// made holds the components that run the host's network.
type made struct {
	rules  *rules.Host
	tunnel *tunnel.Tunnels
	names  *names.Confined
	ready  *ready.Watcher
}

// attached is a connected task of this node. The open file ns keeps the task's network namespace
// alive and the path from netns valid.
type attached struct {
	task     *api.Task
	ns       *os.File
	networks []string   // the IDs under which managers send them
	ipv6     netip.Addr // the IPv6 address that the readiness watcher knows
}

// ownNetns is the path of this process's network namespace.
const ownNetns = "/proc/thread-self/ns/net"

func (a *attached) netns() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), a.ns.Fd()) }

func newReconciler(version string, logger *slog.Logger) *reconciler {
	rc := &reconciler{logger: logger, status: newStatus(version), wake: make(chan struct{}, 1), died: make(chan struct{}, 1), end: make(chan struct{}),
		ended: make(chan struct{}), news: make(chan struct{}), attached: map[string]*attached{}, ports: ports{held: map[port][]int{}}}
	rc.guarded, rc.mended = findGuarded(), make(chan struct{}, 1)
	if err := rc.ports.programs.load(portsFile, time.Now()); err != nil {
		logger.Warn("could not read which ports the programs of this host had", "error", err)
	}
	rc.look()
	go rc.run()
	go rc.beat() // ends when rc.end is closed
	return rc
}

// beat sends heartbeats to the daemon until the reconciler is closed. It takes rc.mu before each
// heartbeat, so the heartbeats stop if work on the host hangs.
func (rc *reconciler) beat() {
	tick := time.NewTicker(beatTime)
	defer tick.Stop()
	for {
		select {
		case <-rc.end:
			return
		case <-tick.C:
		}
		_ = rc.opened()
		rc.status.beat()
	}
}

// call asks run to check the host soon.
func (rc *reconciler) call() { chans.Notify(rc.wake) }

// run checks and repairs the host's network until the reconciler is closed.
func (rc *reconciler) run() {
	defer close(rc.ended)
	stop, err := watchHost(rc.call)
	if err != nil {
		rc.logger.Warn("cannot watch the network of this host, so repairs may take longer", "error", err)
	}
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel()
	probing.Go(func() { rc.probePaths(ctx) }) // ends with ctx
	probing.Go(func() { rc.survey(ctx) })     // ends with ctx
	pause, rest := firstTry, time.Duration(0)
	var revive <-chan time.Time
	var revived time.Time
	// wait returns true after d or on a signal from wake, and false when the reconciler is closed.
	// It restarts dead tunnels while it waits, because connections stall without them.
	wait := func(d time.Duration, wake <-chan struct{}) bool {
		for end := time.After(d); ; {
			select {
			case <-rc.end:
				return false
			case <-end:
				return true
			case <-wake:
				return true
			case <-rc.died:
				revive = time.After(time.Until(revived.Add(lifeTime)))
			case <-revive:
				revive, revived = nil, time.Now()
				rc.revive()
			}
		}
	}
	for wait(rest, nil) && wait(pause, rc.wake) {
		began := time.Now()
		rc.look()
		rest = 0
		if rc.opened() {
			rest = restAfter(time.Since(began))
		}
		if rc.status.trouble() == "" {
			pause = mendTime
		} else {
			pause = min(2*pause, mendTime)
		}
	}
}

// revive restarts the tunnel processes that have exited.
func (rc *reconciler) revive() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.made == nil {
		return
	}
	if rc.made.tunnel.Revive() != nil { // the next call of look reports the error
		chans.Notify(rc.died)
		rc.call()
	}
}

// look claims the host's network if it can, repairs the network, and updates the status.
func (rc *reconciler) look() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	err := rc.claim()
	if rc.made != nil && !rc.isRemoved {
		rc.watchPrograms()
	}
	if err == nil && rc.isOpen {
		err = errors.Join(rc.mend(), rc.made.rules.ShutIfUnfiltered())
	}
	rc.report(err)
}

// report publishes the node's network status. A node that cannot run a network reports no tunnel
// key, and so gets no tasks that need one. With any other trouble, the keys are still reported and
// the tunnels keep working.
func (rc *reconciler) report(trouble error) {
	r := &api.NetworkReport{Ips: rules.HostIPs(), Withheld: rc.ports.report(), Findings: rc.faults, Families: rc.families()}
	if rc.made != nil {
		trouble = cmp.Or(rc.made.tunnel.Conflict(), trouble, rc.guarded.trouble())
		r.Keys, r.Tunnel = rc.made.tunnel.Keys(), rc.made.tunnel.Kind()
	}
	if trouble != nil {
		r.Trouble = trouble.Error()
	}
	if r.Trouble != rc.status.trouble() {
		rc.logger.Info("the state of this node's network changed", "trouble", cmp.Or(r.Trouble, "none"))
	}
	rc.status.report(r)
}

// claim takes charge of the host's network and creates rc.made. Its error says why the process
// cannot work on this host.
func (rc *reconciler) claim() error {
	if rc.isRemoved {
		return nil
	}
	if rc.made != nil {
		rc.one.takeName()
		return nil
	}
	if err := able(); err != nil {
		return err
	}
	if rc.one == nil {
		one, err := takeNetwork()
		if err != nil {
			return err
		}
		rc.one = one
	}
	if err := rc.trial.able(); err != nil {
		return err
	}
	m := &made{names: names.NewConfined(names.Config{Log: rc.logger, Resolvers: "/etc/resolv.conf"}), ready: ready.New(rc.status.setReady)}
	dir, err := os.Getwd()
	if err == nil {
		m.rules, err = rules.New(rules.Config{Signed: rc.guarded != nil})
	}
	if err == nil {
		m.tunnel, err = tunnel.New(tunnel.Config{Dir: dir, Logger: rc.logger, Prepare: m.rules.Tunnel, Died: func() { chans.Notify(rc.died) }})
	}
	if rc.isStuck = err != nil; rc.isStuck {
		m.close()
		return warden.Wrap("opening the network of this host", err)
	}
	rc.made = m
	// An earlier process may have made the network, or the host may have loaded a saved ruleset.
	rc.isOpen = len(m.rules.Tasks()) > 0 || m.tunnel.IsOpen() || m.rules.HasTable()
	err = rc.enforce()
	if rc.believed().Index == 0 {
		return err
	}
	return errors.Join(err, rc.follow(rc.believed().Everything()))
}

func hasCapability(pid, c int) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: int32(pid)}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[c/32].Effective&(1<<(c%32)) != 0
}

// close stops the reconciler. The host's devices, routes and rules stay in place.
func (rc *reconciler) close() {
	close(rc.end)
	<-rc.ended
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.ports.close()
	if rc.made != nil {
		rc.made.close()
	}
	rc.release()
}

func (rc *reconciler) release() {
	if rc.one != nil {
		rc.one.release()
		rc.one = nil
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
func (rc *reconciler) have() map[string]uint64 {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.state.Have()
}

// tell calls send with sets that hold the node's whole network state. It holds no lock while
// sending, so a slow receiver blocks nothing.
func (rc *reconciler) tell(send func(*api.NetworkSet) error) error {
	rc.mu.Lock()
	// The sets can be used without the lock, because their messages are immutable.
	all := slices.Collect(sets(&rc.state))
	rc.mu.Unlock()
	for _, set := range all {
		if err := send(set); err != nil {
			return err
		}
	}
	return nil
}

// begin starts a new stream of sets and invalidates the previous stream. Otherwise a late set from
// the old stream could change the state that the greeting describes.
func (rc *reconciler) begin() (greeting *api.NetworkAck, take func(*api.NetworkSet) error) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	batch := &network.Batch{}
	rc.batch = batch
	return rc.state.Greeting(), func(set *api.NetworkSet) error {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		if rc.batch != batch {
			return warden.Errorf(warden.CodeUnavailable, "applying a network update", "a newer stream has replaced this one")
		}
		sets, err := batch.Add(set)
		if removal := rc.state.Ahead(set); removal != nil {
			sets = append(sets, removal)
		}
		for i := 0; err == nil && i < len(sets); i++ {
			err = rc.take(sets[i])
		}
		return err
	}
}

// take merges a set into the state. After the final set of an update, which has an index, it
// applies the accumulated changes to the host. The caller holds rc.mu.
func (rc *reconciler) take(set *api.NetworkSet) error {
	d, err := rc.state.Take(set)
	if err != nil {
		return err
	}
	rc.delta = join(rc.delta, d)
	if set.GetIndex() == 0 {
		return nil
	}
	d, rc.delta = rc.delta, network.Delta{}
	if err := rc.believe(d); err != nil {
		rc.report(err)
		rc.call()
	}
	close(rc.news)
	rc.news = make(chan struct{})
	return nil
}

func join(a, b network.Delta) network.Delta {
	return network.Delta{Settings: a.Settings || b.Settings, Networks: append(a.Networks, b.Networks...), Peers: append(a.Peers, b.Peers...),
		Services: append(a.Services, b.Services...), Tasks: append(a.Tasks, b.Tasks...)}
}

// follow applies the changes that d lists to the host.
func (rc *reconciler) follow(d network.Delta) error {
	if rc.made == nil || rc.isRemoved {
		return nil
	}
	moved, err := rc.made.tunnel.Apply(rc.believed(), d)
	if d.Settings || len(d.Services) > 0 {
		err = errors.Join(err, rc.hold())
	}
	rc.made.names.Update(rc.believed(), d)
	var failed error
	if rc.hasRules {
		failed = rc.move(d, moved)
	}
	if failed == nil && (rc.isOpen || len(rc.believed().Ports().Services) > 0) {
		failed = rc.open()
	}
	err = errors.Join(err, failed)
	rc.watchReady(d)
	if err == nil && d.Settings { // new settings may have caused a new tunnel key
		rc.report(nil)
	}
	return err
}

// hold reserves the published ports on the host. It must run before the rules forward these ports
// to tasks.
func (rc *reconciler) hold() error {
	local := map[string]bool{}
	for _, a := range rc.attached {
		local[a.task.GetServiceId()] = true
	}
	rc.ports.tunnels = map[port]bool{}
	for _, key := range rc.made.tunnel.Keys() {
		rc.ports.tunnels[port{api.Protocol_PROTOCOL_UDP, key.GetPort()}] = true
	}
	if rc.ports.hold(rc.believed(), local) {
		rc.call() // the next look reports the change
	}
	return rc.made.rules.Withhold(rc.ports.list())
}

// move applies d to the rules. It also updates the routes to the nodes in moved, whose tunnel
// device has changed.
func (rc *reconciler) move(d network.Delta, moved []string) error {
	scope := network.PeersScope(rc.believed().Settings.GetZone())
	for _, id := range moved {
		d.Peers = append(d.Peers, network.Entry{Scope: scope, ID: id})
	}
	return rc.made.rules.Apply(rc.believed(), d, rc.made.tunnel.Way)
}

// open sets up the tunnels, routes and rules that every connected host needs. Until the first call,
// Warden has set up no networking on the host.
func (rc *reconciler) open() error {
	if rc.works {
		return nil
	}
	rc.isOpen = true
	err := rc.made.tunnel.Open()
	if err == nil {
		rc.hasRules, err = true, rc.move(network.Delta{Settings: true}, nil)
	}
	rc.works = err == nil
	return err
}

// watchReady passes changed tasks to the readiness watcher. It also watches a local task again if
// the published ports of its service or its IPv6 address have changed.
func (rc *reconciler) watchReady(d network.Delta) {
	if d.Settings {
		rc.watchIPv6()
	}
	for _, e := range d.Tasks {
		rc.made.ready.Know(e.ID, rc.believed().Ports().Tasks[e.ID])
	}
	for _, e := range d.Services {
		if e.Scope != network.PortsScope(rc.believed().Settings.GetZone()) {
			continue
		}
		for _, a := range rc.attached {
			if a.task.GetServiceId() == e.ID {
				rc.watch(a)
			}
		}
	}
}

// watchIPv6 tells the readiness watcher which tasks have gained or lost their IPv6 address.
func (rc *reconciler) watchIPv6() {
	for id, a := range rc.attached {
		if a.ipv6 != rc.made.rules.TaskIPv6(id) {
			rc.watch(a)
		}
	}
}

func (rc *reconciler) watch(a *attached) {
	a.ipv6 = rc.made.rules.TaskIPv6(a.task.GetId())
	ports := rc.believed().Ports().Services[a.task.GetServiceId()].GetPorts()
	if err := rc.made.ready.WatchWithIPv6(a.task, ports, a.netns(), a.ipv6); err != nil {
		rc.logger.Error("cannot find out when a task is ready", "task_id", a.task.GetId(), "error", err)
	}
}

// mend repairs the parts of the host's network that other programs or failures have changed.
func (rc *reconciler) mend() error {
	// Keep the setup of an earlier process until a manager has sent the node's settings.
	if rc.believed().Settings.GetAddress() == "" && (rc.guarded == nil || rc.believed().Index == 0) {
		return nil
	}
	if err := rc.open(); err != nil {
		return err
	}
	held := rc.hold()
	moved, err := rc.made.tunnel.Mend()
	if len(moved) > 0 {
		err = errors.Join(err, rc.move(network.Delta{}, moved))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for id, a := range rc.attached { // A task may have started before its networks were known.
		rc.made.rules.SetTaskMTU(id, rc.mtuOf(a))
	}
	findings, merr := rc.made.rules.Mend(ctx)
	rc.findings = findings
	rc.watchIPv6()
	chans.Notify(rc.mended)
	return errors.Join(held, err, merr)
}

// await waits until the network state is at least as new as the task's record. It gives up without
// an error after newsTime, because the last state stays in force while no manager is reachable.
func (rc *reconciler) await(ctx context.Context, task *api.Task) error {
	late := time.NewTimer(newsTime)
	defer late.Stop()
	for {
		rc.mu.Lock()
		knows, has, news := rc.state.Knows(task), rc.state.Index, rc.news
		rc.mu.Unlock()
		if knows {
			return nil
		}
		select {
		case <-news:
		case <-late.C:
			rc.logger.Warn("a task starts although the network state of its manager has not arrived",
				"task_id", task.GetId(), "index", has, "wanted", task.GetMeta().GetIndex())
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (rc *reconciler) attach(ctx context.Context, task *api.Task, netns string) error {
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
	if err := rc.await(ctx, task); err != nil {
		ns.Close()
		return warden.Wrap(op, err)
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if ctx.Err() != nil { // the daemon has given up, and may have detached the task already
		ns.Close()
		return warden.Wrap(op, ctx.Err())
	}
	if rc.isRemoved {
		ns.Close()
		return warden.Errorf(warden.CodeUnavailable, op, "the network process is ending")
	}
	if rc.made == nil {
		ns.Close()
		return warden.Errorf(warden.CodeUnsupported, op, "%s", rc.status.trouble())
	}
	// After a move, the state of the node's earlier zone would give the task that zone's egress
	// list.
	if zone, own := task.GetSpec().GetZone(), rc.believed().Settings.GetZone(); zone != "" && own != "" && zone != own {
		ns.Close()
		return warden.Errorf(warden.CodeUnavailable, op, "the node does not have the network settings of zone %s yet", zone)
	}
	var signed []*api.PortConfig
	if a.task, signed, err = rc.guarded.vet(task); err != nil {
		ns.Close()
		return warden.Wrap(op, err)
	}
	if old := rc.attached[task.GetId()]; old != nil {
		if same(old.ns, ns) {
			ns.Close()
			return nil
		}
		rc.letGo(old)
	}
	rc.attached[task.GetId()], a.networks = a, task.GetSpec().NetworkIDs()
	if err := rc.connect(a, signed); err != nil {
		rc.letGo(a)
		return warden.Wrap(op, errors.Join(err, rc.made.rules.Detach(task.GetId())))
	}
	return nil
}

// mtuOf returns the smallest MTU that one of the task's networks sets, or 0 if none does. A guarded
// node obeys managers here, because only they know whether a network's option counts.
func (rc *reconciler) mtuOf(a *attached) (least int) {
	for _, id := range a.networks {
		if scope := rc.state.Scopes[id]; scope != nil && scope.Network.GetMtu() >= api.MinMTU {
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
func (rc *reconciler) connect(a *attached, signed []*api.PortConfig) error {
	if err := errors.Join(rc.open(), rc.hold()); err != nil {
		return err
	}
	if err := rc.ports.refusal(rc.believed().Ports().Services[a.task.GetServiceId()].GetPorts()); err != nil {
		return err
	}
	local := rules.Local{TaskID: a.task.GetId(), Address: a.task.GetAddress(), Service: a.task.GetServiceId(), Ports: signed,
		MTU: rc.mtuOf(a), Sysctls: a.task.GetSpec().GetContainer().GetSysctls()}
	for _, n := range a.task.GetSpec().GetNetwork().GetNetworks() {
		local.Networks = append(local.Networks, n.GetNetworkId())
	}
	if err := rc.made.rules.Attach(local, a.netns()); err != nil {
		return err
	}
	if err := rc.made.names.Serve(a.task, a.netns()); err != nil {
		return err
	}
	rc.watch(a)
	rc.status.begin(&api.TaskReady{TaskId: a.task.GetId(), Ready: a.task.GetStatus().GetReady()})
	return nil
}

// letGo stops the DNS server and the readiness watcher for a task, and forgets the task.
func (rc *reconciler) letGo(a *attached) {
	id := a.task.GetId()
	rc.made.ready.Stop(id)
	rc.made.names.Stop(id)
	rc.status.forget(id)
	a.ns.Close()
	delete(rc.attached, id)
}

func (rc *reconciler) detach(task string) error {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.made == nil {
		return nil
	}
	if a := rc.attached[task]; a != nil {
		rc.letGo(a)
	}
	return rc.made.rules.Detach(task)
}

// drain waits until the task receives no new connections. It returns at once if the task is not
// attached.
func (rc *reconciler) drain(ctx context.Context, task string) error {
	rc.mu.Lock()
	a := rc.attached[task]
	if a == nil {
		rc.mu.Unlock()
		return nil
	}
	ns, err := os.Open(a.netns()) // a second handle, because letGo may close a.ns
	rc.mu.Unlock()
	if err != nil {
		return warden.Recode(warden.CodeInternal, "", err)
	}
	defer ns.Close()
	return ready.Quiet(ctx, (&attached{ns: ns}).netns())
}

// remove undoes the whole setup on this host, and then releases the lock on the host's network. The
// process must exit afterwards.
func (rc *reconciler) remove() error {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.made != nil {
		if err := rc.undo(); err != nil {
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
	rc.isRemoved = true
	rc.release()
	return nil
}

// undo releases the tasks and the ports, and removes the rules and the tunnels.
func (rc *reconciler) undo() error {
	for _, a := range rc.attached {
		rc.letGo(a)
	}
	rc.ports.close()
	rc.ports.programs.reserve(nil)
	rc.ports.programs.save()
	if !rc.isOpen {
		return nil
	}
	err := errors.Join(rc.made.rules.Remove(), rc.made.tunnel.Remove())
	rc.isOpen, rc.hasRules, rc.works = err != nil, false, false
	return err
}

// idle reports whether the process has set up nothing on this host, so that it can exit without any
// effect.
func (rc *reconciler) idle() bool { return !rc.opened() }

func (rc *reconciler) opened() bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.isOpen
}

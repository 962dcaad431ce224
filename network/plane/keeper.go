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
	"warden/network"
	"warden/network/names"
	"warden/network/ready"
	"warden/network/rules"
	"warden/network/tunnel"
)

const (
	newsTime = 5 * time.Second       // how long a task waits for the state that its manager knew
	mendTime = 5 * time.Second       // between two looks at what is on the host
	beatTime = 5 * time.Second       // between two signs of life for the daemon
	firstTry = 20 * time.Millisecond // … and at first, while the host does not let the process work: the one before may be about to end
	restPart = 20                    // the keeper rests this many times as long as its last look took
	restMax  = 4 * time.Second       // the longest rest: repairs and key rotations wait for the next look
	lifeTime = time.Second           // between two starts of a tunnel's process, which may end each time at once
)

// restTime is the least time between two looks, however much others change. A test waits longer.
var restTime = time.Second

// restAfter returns how long the keeper ignores changes on the host after a look of this duration.
func restAfter(look time.Duration) time.Duration { return max(restTime, min(restPart*look, restMax)) }

// keeper owns the state of the network and has all that is made from it follow.
type keeper struct {
	logger *slog.Logger
	status *status
	one    *one          // nil: this host's network is not this process's. Of run alone
	wake   chan struct{} // something on the host has changed
	died   chan struct{} // the process of a tunnel has ended
	end    chan struct{} // closed to end run
	ended  chan struct{} // closed by run

	mu       sync.Mutex // guards what follows, and puts what is done to the host in order
	state    network.State
	batch    *network.Batch // of the newest stream
	delta    network.Delta  // what changed in the state since it was complete
	news     chan struct{}  // closed when the state has more
	attached map[string]*attached
	made     *made // nil: the host does not let the process work
	isOpen   bool  // something of it is on the host
	works    bool  // all of it is
	findings []*api.NetworkFinding
	ports    ports
	trial    trial
}

// made is what makes the host's network.
type made struct {
	rules  *rules.Host
	tunnel *tunnel.Tunnels
	names  *names.Server
	ready  *ready.Watcher
}

// attached is a task of this node. The open file keeps its network namespace, and the path of it good.
type attached struct {
	task *api.Task
	ns   *os.File
}

// ownNetns opens the network namespace of this process.
const ownNetns = "/proc/thread-self/ns/net"

func (a *attached) netns() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), a.ns.Fd()) }

func newKeeper(version string, logger *slog.Logger) *keeper {
	k := &keeper{logger: logger, status: newStatus(version), wake: make(chan struct{}, 1), died: make(chan struct{}, 1), end: make(chan struct{}),
		ended: make(chan struct{}), news: make(chan struct{}), attached: map[string]*attached{}, ports: ports{held: map[port][]int{}}}
	k.look()
	go k.run()
	go k.beat() // ends with k.end, or with the process if that hangs
	return k
}

// beat tells the daemon that the process works, until the keeper is closed. It needs the lock that all work on the host needs.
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

// call has run look at the host soon.
func (k *keeper) call() { poke(k.wake) }

func poke(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run looks after the host's network until the keeper is closed.
func (k *keeper) run() {
	defer close(k.ended)
	stop, err := watchHost(k.call)
	if err != nil {
		k.logger.Warn("cannot watch the network of this host, so repairs may take longer", "error", err)
	}
	defer stop()
	pause, rest := firstTry, time.Duration(0)
	var revive <-chan time.Time
	var revived time.Time
	// wait returns after d or by wake, and reports false when the keeper is closed. Tunnels do not wait: without them, connections stand still.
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

// revive starts the processes of tunnels that have ended.
func (k *keeper) revive() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.made == nil {
		return
	}
	if k.made.tunnel.Revive() != nil { // the next look says why
		poke(k.died)
		k.call()
	}
}

// look takes charge of the host's network if it can, mends it, and reports how it is.
func (k *keeper) look() {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := k.claim()
	if err == nil && k.isOpen {
		err = k.mend()
	}
	k.report(err)
}

// report says how the network is. A node that cannot work at all has no key, and gets no tasks; another trouble leaves its tunnels as they are.
func (k *keeper) report(trouble error) {
	r := &api.NetworkReport{Ips: rules.HostIPs()}
	if k.made != nil {
		trouble = cmp.Or(k.made.tunnel.Conflict(), trouble)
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

// claim takes charge of the host's network. An error says what the host lacks.
func (k *keeper) claim() error {
	if k.made != nil {
		if k.one != nil { // nil: after remove
			k.one.takeName()
		}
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
		m.rules, err = rules.New(rules.Config{})
	}
	if err == nil {
		m.tunnel, err = tunnel.New(tunnel.Config{Dir: dir, Logger: k.logger, Prepare: m.rules.Tunnel, Died: func() { poke(k.died) }})
	}
	if err != nil {
		m.close()
		return warden.Wrap("opening the network of this host", err)
	}
	k.made = m
	// An earlier process may have made the network, or the host may have loaded a saved ruleset.
	k.isOpen = len(m.rules.Tasks()) > 0 || m.tunnel.IsOpen() || m.rules.HasTable()
	if k.state.Index == 0 {
		return nil
	}
	return k.follow(k.state.Everything())
}

func hasCapability(pid, c int) bool {
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: int32(pid)}
	var data [2]unix.CapUserData
	return unix.Capget(&header, &data[0]) == nil && data[c/32].Effective&(1<<(c%32)) != 0
}

// close ends what the process does and leaves what it made.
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

// tell calls send with all that the node knows. The receiver may be slow, and nothing waits for it.
func (k *keeper) tell(send func(*api.NetworkSet) error) error {
	k.mu.Lock()
	all := slices.Collect(sets(&k.state)) // no message in them is ever changed
	k.mu.Unlock()
	for _, set := range all {
		if err := send(set); err != nil {
			return err
		}
	}
	return nil
}

// begin starts a stream of sets, and ends the one before: a set that came late would change what the greeting has described.
func (k *keeper) begin() (greeting *api.NetworkAck, take func(*api.NetworkSet) error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	batch := &network.Batch{}
	k.batch = batch
	return k.state.Greeting(), func(set *api.NetworkSet) error {
		k.mu.Lock()
		defer k.mu.Unlock()
		if k.batch != batch {
			return warden.Errorf(warden.CodeUnavailable, "taking a network set", "a newer stream has begun")
		}
		sets, err := batch.Add(set)
		for i := 0; err == nil && i < len(sets); i++ {
			err = k.take(sets[i])
		}
		return err
	}
}

// take makes a set part of the state, and the host's network like it once the state is whole: a set without an index is followed by more. k.mu is held.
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
	if err := k.follow(d); err != nil {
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

// follow makes the host like the state, of which d changed.
func (k *keeper) follow(d network.Delta) error {
	if k.made == nil {
		return nil
	}
	moved, err := k.made.tunnel.Apply(&k.state, d)
	if d.Settings || len(d.Services) > 0 {
		err = errors.Join(err, k.hold())
	}
	k.made.names.Update(&k.state, d)
	if k.works {
		err = errors.Join(err, k.move(d, moved))
	} else if k.isOpen || len(k.state.Ports().Services) > 0 {
		err = errors.Join(err, k.open())
	}
	k.watchReady(d)
	if err == nil && d.Settings { // it may have a new key
		k.report(nil)
	}
	return err
}

// hold claims the published ports, before the rules lead them to tasks.
func (k *keeper) hold() error {
	local := map[string]bool{}
	for _, a := range k.attached {
		local[a.task.GetServiceId()] = true
	}
	if !k.ports.hold(&k.state, local) {
		return nil
	}
	return k.made.rules.Taken(k.ports.list())
}

// move tells the routes of nodes that have another way.
func (k *keeper) move(d network.Delta, moved []string) error {
	scope := network.PeersScope(k.state.Settings.GetZone())
	for _, id := range moved {
		d.Peers = append(d.Peers, network.Entry{Scope: scope, ID: id})
	}
	return k.made.rules.Apply(&k.state, d, k.made.tunnel.Way)
}

// open makes what every connected host has. Before, there is nothing of Warden in its network.
func (k *keeper) open() error {
	if k.works {
		return nil
	}
	k.isOpen = true
	err := k.made.tunnel.Open()
	if err == nil {
		err = k.move(network.Delta{Settings: true}, nil)
	}
	k.works = err == nil
	return err
}

// watchReady tells the watcher of the tasks that changed, and has tasks looked at again whose service publishes other ports.
func (k *keeper) watchReady(d network.Delta) {
	for _, e := range d.Tasks {
		k.made.ready.Know(e.ID, k.state.Ports().Tasks[e.ID])
	}
	for _, e := range d.Services {
		if e.Scope != network.PortsScope(k.state.Settings.GetZone()) {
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
	ports := k.state.Ports().Services[a.task.GetServiceId()].GetPorts()
	if err := k.made.ready.Watch(a.task, ports, a.netns()); err != nil {
		k.logger.Error("cannot find out when a task is ready", "task_id", a.task.GetId(), "error", err)
	}
}

// mend puts right what others or accidents have changed.
func (k *keeper) mend() error {
	if k.state.Settings.GetAddress() == "" { // what an earlier process made stays as it is until a manager has said how it should be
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
	findings, merr := k.made.rules.Mend(ctx)
	k.findings = append(findings, k.ports.findings()...)
	return errors.Join(held, err, merr)
}

// await returns when the state has all that the task's manager knew, at the latest after newsTime: without managers the last state counts.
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
	if isOwn(ns) { // the process of the path has ended, and a program of the host has its number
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
	if k.made == nil {
		ns.Close()
		return warden.Errorf(warden.CodeUnsupported, op, "%s", k.status.trouble())
	}
	if old := k.attached[task.GetId()]; old != nil {
		if same(old.ns, ns) {
			ns.Close()
			return nil
		}
		k.letGo(old)
	}
	k.attached[task.GetId()] = a
	if err := k.connect(a); err != nil {
		k.letGo(a)
		return warden.Wrap(op, errors.Join(err, k.made.rules.Detach(task.GetId())))
	}
	return nil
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

func (k *keeper) connect(a *attached) error {
	if err := errors.Join(k.open(), k.hold()); err != nil {
		return err
	}
	if err := k.ports.refusal(k.state.Ports().Services[a.task.GetServiceId()].GetPorts()); err != nil {
		return err
	}
	local := rules.Local{TaskID: a.task.GetId(), Address: a.task.GetAddress(), Service: a.task.GetServiceId()}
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

// letGo ends what the process does for a task.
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

// drain returns when no new connections come to a task. One that is not attached gets none.
func (k *keeper) drain(ctx context.Context, task string) error {
	k.mu.Lock()
	a := k.attached[task]
	if a == nil {
		k.mu.Unlock()
		return nil
	}
	ns, err := os.Open(a.netns()) // letGo closes the task's own
	k.mu.Unlock()
	if err != nil {
		return warden.Recode(warden.CodeInternal, "", err)
	}
	defer ns.Close()
	return ready.Quiet(ctx, (&attached{ns: ns}).netns())
}

// remove takes away all that was made on this host, and then the claim to its network. The process has to end after that.
func (k *keeper) remove() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.made == nil {
		return nil
	}
	for _, a := range k.attached {
		k.letGo(a)
	}
	k.ports.close()
	if k.isOpen {
		err := errors.Join(k.made.rules.Remove(), k.made.tunnel.Remove())
		k.isOpen, k.works = err != nil, false
		if err != nil {
			return err
		}
	}
	k.release()
	return nil
}

// idle reports whether the process has made nothing on this host, so that its end changes nothing.
func (k *keeper) idle() bool { return !k.opened() }

func (k *keeper) opened() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.isOpen
}

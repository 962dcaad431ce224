// Package ready finds out when a task is ready to accept connections, and on which published ports
// it does not listen ("silent" ports). The package reads the kernel's socket tables and opens no
// connection. Ports that only the task itself can reach, such as those on 127.0.0.1, do not count.
//
//   - A task that listens on all published ports of its service is ready at once.
//   - A task that listens on some of them is ready 2 s later. For a task in a network, any other
//     port is enough, too, because other tasks can call it there.
//   - However, a task waits for a port on which all ready tasks of its service listen. Its program
//     is expected to open that port, and an update must not replace the tasks that answer there.
//   - A task without published ports is ready when it listens on any port, or after 5 s, since it
//     may be only a client.
//   - A range of ports does not count as published here; see withoutRanges.
//   - These rules are about IPv4. If all ready tasks of the service listen on a port over IPv6, a
//     task gets 5 s to do the same, so that an update refuses no IPv6 client. It is then ready
//     anyway, because the new version may have no IPv6.
//
// A ready task stays ready, as in Docker when a service has no health check. If a server stops
// listening for a moment, for example to reload its configuration, it still gets connections, and
// refuses them.
//
// Quiet finds out when a stopping task gets no more connections.
//
// The package only observes. Its callers decide how to act on the results.
//
// Invariant: polling takes at most a quarter of a core, however many tasks are not ready.
package ready

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/internal/network/ipv6"
)

const (
	silentMax = 5 * time.Second // a task without published ports is ready after this time
	partTime  = 2 * time.Second // a task that listens has this time to open its other ports
	ipv6Time  = 5 * time.Second // a task has this time to open the IPv6 ports of its siblings
	// pauseMin and pauseMax bound the interval between polls. The interval grows while the task
	// opens no new port.
	pauseMin = 20 * time.Millisecond
	pauseMax = 5 * time.Second
)

// Watcher polls the sockets of tasks until the tasks are ready. It is safe for concurrent use.
type Watcher struct {
	report func(*api.TaskReady)

	siblings siblings

	turn sync.Mutex // held during a poll, so that only one task is polled at a time

	mu    sync.Mutex // guards tasks, and the fields goal and done of each task
	tasks map[string]*watched
}

// watched is a task that Watch was called for.
type watched struct {
	id        string
	service   string
	inNetwork bool // other tasks can reach its unpublished ports
	done      bool // polling has ended, because the task is ready and listens on all ports
	address   netip.Addr
	goal      goal
	tables    tables
	wake      chan struct{} // signals a new goal
	end       context.CancelFunc
	ended     chan struct{}
}

// goal says where a task is expected to listen.
type goal struct {
	ports []*api.PortConfig // without ranges
	ipv6  netip.Addr        // the zero address if the task takes no IPv6 clients
}

func (g goal) equal(o goal) bool { return g.ipv6 == o.ipv6 && samePorts(g.ports, o.ports) }

// New returns a watcher that calls report when a task becomes ready, and when the task's silent
// ports change. The ports of a task that is not ready are first reported after 5 s.
//
// Watch and Stop wait for a running call of report. Therefore report must not call the watcher, and
// must not take a lock that a caller of Watch or Stop holds.
func New(report func(*api.TaskReady)) *Watcher {
	return &Watcher{report: report, tasks: map[string]*watched{}}
}

// Watch polls the task until it listens on all ports. If the task is already ready, for example
// after a restart of this process, Watch reports it before returning.
//
// ports are the published ports of the service; call Watch again when they change. netns is the
// path of the task's network namespace and is needed only during the call. The namespace stays open
// until polling ends or Stop is called.
func (w *Watcher) Watch(task *api.Task, ports []*api.PortConfig, netns string) error {
	return w.WatchWithIPv6(task, ports, netns, netip.Addr{})
}

// WatchWithIPv6 is like Watch for a task that also has the IPv6 address address6, unless that is
// the zero address. Call it again when the address changes.
func (w *Watcher) WatchWithIPv6(task *api.Task, ports []*api.PortConfig, netns string, address6 netip.Addr) error {
	g := goal{ports: withoutRanges(ports, task.GetSpec().GetEdition())}
	if len(ports) > 0 {
		g.ipv6 = address6
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.tasks[task.GetId()]
	if was != nil && was.goal.equal(g) {
		return nil
	}
	if was != nil && !was.done {
		was.goal = g
		chans.Notify(was.wake)
		return nil
	}
	op := "watching the ports of task " + task.GetId()
	address, err := netip.ParseAddr(task.GetAddress())
	if err != nil {
		return warden.Errorf(warden.CodeInvalid, op, "%w", err)
	}
	tables, err := openTables(netns)
	if err != nil {
		return warden.Wrap(op, err)
	}
	if was != nil {
		<-was.ended
	}
	ctx, end := context.WithCancel(context.Background())
	t := &watched{id: task.GetId(), service: task.GetServiceId(), inNetwork: len(task.GetSpec().NetworkIDs()) > 0,
		address: address, goal: g, tables: tables, wake: make(chan struct{}, 1), end: end, ended: make(chan struct{})}
	w.tasks[t.id] = t
	p := newProgress(t.id, was != nil || task.GetStatus().GetReady())
	if was != nil {
		// Polling ended because the task listened on all of these ports over IPv4. If the ports are
		// unchanged, judge ignores one that is closed for a reload.
		p.last.ports = was.goal.ports
	}
	if first := w.judge(t, p, t.sight(g), 0); first != nil {
		w.report(first)
	}
	if t.done = p.isComplete(); t.done {
		tables.close()
		close(t.ended)
		return nil
	}
	go func() { // ends when the task listens on all ports, or with Stop
		defer close(t.ended)
		defer tables.close()
		w.wait(ctx, t, p)
	}()
	return nil
}

// Know gives the watcher the managers' view of a task, on any node, whose service has published
// ports. endpoint is nil if the task is gone or publishes no port. The caller must not modify
// endpoint afterwards.
func (w *Watcher) Know(taskID string, endpoint *api.TaskEndpoint) { w.siblings.put(taskID, endpoint) }

func samePorts(a, b []*api.PortConfig) bool {
	return slices.EqualFunc(a, b, func(a, b *api.PortConfig) bool { return proto.Equal(a, b) })
}

// Stop stops watching the task. After Stop returns, the task is not reported again. Stop is a no-op
// if the task is not watched.
func (w *Watcher) Stop(taskID string) {
	w.mu.Lock()
	t := w.tasks[taskID]
	delete(w.tasks, taskID)
	w.mu.Unlock()
	if t != nil {
		t.end()
		<-t.ended
	}
}

// Close stops watching all tasks.
func (w *Watcher) Close() {
	w.mu.Lock()
	all := slices.Collect(maps.Keys(w.tasks))
	w.mu.Unlock()
	for _, id := range all {
		w.Stop(id)
	}
}

// wait polls the task and reports changes. It returns when the task is ready and listens on all
// ports, or when ctx ends.
func (w *Watcher) wait(ctx context.Context, t *watched, p *progress) {
	for began := time.Now(); ; {
		w.mu.Lock()
		g := t.goal
		w.mu.Unlock()
		age := time.Since(began)
		news := w.judge(t, p, w.look(t, g), age)
		if ctx.Err() != nil {
			return
		}
		if news != nil {
			w.report(news)
		}
		w.mu.Lock()
		t.done = p.isComplete() && g.equal(t.goal)
		done := t.done
		w.mu.Unlock()
		if done {
			return
		}
		select {
		case <-time.After(p.pause(age)):
		case <-t.wake:
		case <-ctx.Done():
			return
		}
	}
}

// judge compares a poll with the other tasks of the service, and returns a new report or nil.
func (w *Watcher) judge(t *watched, p *progress, s sight, age time.Duration) *api.TaskReady {
	if p.hasAllIPv4() && samePorts(s.ports, p.last.ports) {
		// The task is polled only because of IPv6. A server that closes its port during a
		// reload must keep its IPv4 clients.
		s.silent, s.onlyIPv6 = nil, nil
	}
	s.lagsIPv6 = w.siblings.listenOnAny(t.service, true, s.ipv6.GetSilent())
	return p.next(s, w.siblings.listenOnAny(t.service, false, s.silent), age)
}

// look polls one task at a time. After each poll it sleeps three times as long as the poll took,
// which limits polling to a quarter of a core.
func (w *Watcher) look(t *watched, g goal) sight {
	w.turn.Lock()
	defer w.turn.Unlock()
	began := time.Now()
	defer func() { time.Sleep(3 * time.Since(began)) }()
	return t.sight(g)
}

// sight reads from the kernel on which ports the task listens.
func (t *watched) sight(g goal) (s sight) {
	s.ports = g.ports
	if g.ipv6.IsValid() {
		s.ipv6 = &api.TaskIPv6{}
	}
	if !t.tables.readable || len(g.ports) == 0 {
		s.listens = t.tables.readable && t.tables.any()
		return s
	}
	var seen []*api.HostPort
	for _, p := range g.ports {
		target := &api.HostPort{Protocol: p.GetProtocol(), Port: p.GetTarget()}
		if target.In(seen) { // two published ports can have one target
			continue
		}
		seen = append(seen, target)
		listensAt := func(a netip.Addr) bool {
			return t.tables.listens(target.Protocol, netip.AddrPortFrom(a, uint16(target.Port)))
		}
		switch {
		case listensAt(t.address):
			s.listens = true
		// Check IPv4 again, because a socket for both families may have opened meanwhile.
		case listensAt(ipv6.OfTask(t.address)) && !listensAt(t.address):
			s.silent, s.onlyIPv6 = append(s.silent, target), append(s.onlyIPv6, target)
		default:
			s.silent = append(s.silent, target)
		}
		if s.ipv6 != nil && !listensAt(g.ipv6) {
			s.ipv6.Silent = append(s.ipv6.Silent, target)
		}
	}
	s.listens = s.listens || t.inNetwork && t.tables.any()
	return s
}

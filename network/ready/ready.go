// Package ready finds out when a task is ready to take connections: when it listens on all published ports of its service. A task without
// published ports is ready when it listens on any port, or after 5 s, since it may only call others. Ports that only the task itself can reach, such as
// those on 127.0.0.1, do not count. The package reads the kernel's tables and makes no connection.
//
// A ready task stays ready, as in Docker when a service has no health check. If a server stops listening for a moment, for example to reload its
// configuration, it still gets connections, and refuses them.
//
// Quiet finds out when a stopping task gets no more connections.
//
// The callers decide what follows from either.
//
// What must always hold: watching takes at most a quarter of a core, however many tasks are not ready.
package ready

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Times of looking at a task.
const (
	silentMax = 5 * time.Second       // a task without published ports is ready after this time
	pauseMin  = 20 * time.Millisecond // between two looks; it grows with the task's age
	pauseMax  = 5 * time.Second
)

// Watcher looks at tasks until they are ready. Safe for concurrent use.
type Watcher struct {
	report func(*api.TaskReady)

	turn sync.Mutex // held while looking at a task

	mu    sync.Mutex // guards tasks, and ports and done of each
	tasks map[string]*watched
}

// watched is a task that is not ready, or was not when it was last looked at.
type watched struct {
	id       string
	wasReady bool // before its service published more ports, or before a restart of this process: it stays so
	done     bool // it is ready, with all ports
	address  netip.Addr
	ports    []*api.PortConfig
	tables   tables
	end      context.CancelFunc
	ended    chan struct{}
}

// New returns a watcher that calls report for each task when it is ready. For a task that is not ready after 5 s, it reports the ports on which nothing
// listens, and again when these change. It does the same for a ready task whose service publishes more ports. Watch and Stop wait for a running call of
// report. So report must not call the watcher, and must not take a lock that a caller of Watch or Stop holds.
func New(report func(*api.TaskReady)) *Watcher {
	return &Watcher{report: report, tasks: map[string]*watched{}}
}

// Watch watches the task until it is ready. It reports a task that is ready already, for example after a restart of this process, before it returns.
// ports are the published ports of the service; call Watch again when they change. netns is a path that opens the task's network namespace. The path is
// needed only during the call; the namespace stays open until the task is ready or Stop is called.
func (w *Watcher) Watch(task *api.Task, ports []*api.PortConfig, netns string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.tasks[task.GetId()]
	if was != nil && (!was.done || samePorts(was.ports, ports)) {
		was.ports = ports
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
	t := &watched{id: task.GetId(), wasReady: was != nil || task.GetStatus().GetReady(), address: address, ports: ports, tables: tables, end: end, ended: make(chan struct{})}
	w.tasks[t.id] = t
	if ready, _ := t.isReady(ports, 0); ready {
		w.report(&api.TaskReady{TaskId: t.id, Ready: true})
		t.done = true
		tables.close()
		close(t.ended)
		return nil
	}
	go func() { // ends when the task is ready, or with Stop
		defer close(t.ended)
		defer tables.close()
		w.wait(ctx, t)
	}()
	return nil
}

func samePorts(a, b []*api.PortConfig) bool {
	return slices.EqualFunc(a, b, func(a, b *api.PortConfig) bool { return proto.Equal(a, b) })
}

// Stop stops watching the task. After it returns, the task is not reported. It is no error if the task is not watched.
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
	var all []string
	for id := range w.tasks {
		all = append(all, id)
	}
	w.mu.Unlock()
	for _, id := range all {
		w.Stop(id)
	}
}

// wait returns when the task is ready, which it reports, or when ctx ends.
func (w *Watcher) wait(ctx context.Context, t *watched) {
	told := &api.TaskReady{TaskId: t.id, Ready: t.wasReady}
	for began := time.Now(); ; {
		w.mu.Lock()
		ports := t.ports
		w.mu.Unlock()
		age := time.Since(began)
		ready, silent := w.look(t, ports, age)
		w.mu.Lock()
		t.done = ready && samePorts(ports, t.ports)
		done := t.done
		w.mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		now := &api.TaskReady{TaskId: t.id, Ready: done || t.wasReady, Silent: silent}
		if done || !ready && (t.wasReady || age >= silentMax) && !proto.Equal(now, told) {
			w.report(now)
			told = now
		}
		if done {
			return
		}
		select {
		case <-time.After(min(max(age/10, pauseMin), pauseMax)):
		case <-ctx.Done():
			return
		}
	}
}

// look calls isReady for one task at a time. Then it waits for three times as long as that took.
func (w *Watcher) look(t *watched, ports []*api.PortConfig, age time.Duration) (ready bool, silent []*api.HostPort) {
	w.turn.Lock()
	defer w.turn.Unlock()
	began := time.Now()
	defer func() { time.Sleep(3 * time.Since(began)) }()
	return t.isReady(ports, age)
}

// isReady reports whether a task of this age is ready, and on which of its ports nothing listens.
func (t *watched) isReady(ports []*api.PortConfig, age time.Duration) (ready bool, silent []*api.HostPort) {
	if !t.tables.readable || len(ports) == 0 {
		return age >= silentMax || t.tables.readable && t.tables.any(), nil
	}
	for _, p := range ports {
		if !t.tables.listens(p.GetProtocol(), netip.AddrPortFrom(t.address, uint16(p.GetTarget()))) {
			silent = append(silent, &api.HostPort{Protocol: p.GetProtocol(), Port: p.GetTarget()})
		}
	}
	return len(silent) == 0, silent
}

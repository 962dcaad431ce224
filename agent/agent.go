// Package agent is the node's side of a session with a manager. It dials a manager, receives tasks,
// runs them through the executor and reports their states.
//
// The agent does not handle TLS or the node's identity; Config.Dial, Config.Renew and
// Config.Install do. It writes to disk only through Config.Guard and Config.Logs. It never calls a
// manager, but only serves the manager's calls on the connection that it dialled (invariant I5). It
// starts each task once and never restarts it.
//
// Invariants:
//   - If an assignment set breaks a rule, no part of the set is applied.
//   - A task runs only in this node's zone, and only with the secrets that this node was given for
//     it. This is the node's part of invariant I6.
//   - Secrets are held in memory while they are assigned, are passed to the executor, and are wiped
//     afterwards.
//   - The values that a maker's task has written are held in memory, and only for a bounded time.
//   - When Run returns, tasks keep running with their secrets (invariant I7). StopAll and Evict
//     remove all tasks and secrets.
//   - The state of a task only moves forward.
//
// The agent trusts the manager that Dial authenticated to decide what runs, within the limits that
// Assignment checks. On a guarded node, the charter decides instead. It trusts the executor to
// isolate tasks from each other. If the node has no contact with a manager for longer than its zone
// allows, the agent stops the tasks. The protocol is defined in api/node.proto.
package agent

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/agent/internal/logforward"
	"warden/api"
	"warden/executor"
	"warden/guard/ledger"
	"warden/identity/keeper"
	"warden/internal/chans"
	"warden/internal/running/reads"
	"warden/internal/sensitive"
	"warden/readapi"
)

// Timeouts and limits that only this package depends on.
const (
	dialBackoffMin = 100 * time.Millisecond
	dialBackoffMax = 5 * time.Second
	silenceMax     = 15 * time.Second // a session is closed after this long without a heartbeat
	evictGrace     = 2 * time.Second  // grace period of the tasks in StopAll
	// evictTimeout is how long an evicted node waits for its tasks to be removed. After that, it
	// deletes its identity anyway.
	evictTimeout = time.Minute
	// evictLogWait is how long an evicted node waits for the receivers of its logs: once for the
	// last lines, and once for the gaps. Its tasks have stopped by then, and their secrets are
	// gone.
	evictLogWait = time.Second
	gapWait      = 3 * time.Second // how long any other node that leaves waits for the gaps
	startsMax    = 8               // maximum number of tasks that start at once
	textMax      = 1 << 10         // maximum bytes of a report's message, and of its error
)

// Config holds the dependencies of an Agent. All fields except Guard, Logs, Network, Offline,
// ReadAPI and WorkloadAPI are required. The functions must be safe for concurrent use.
type Config struct {
	NodeID      string
	ClusterID   string
	Zone        func() string // returns the zone in the node's current leaf certificate
	Executor    executor.Executor
	Network     Network         // nil if this node cannot connect tasks to networks
	Offline     Offline         // if nil, tasks keep running indefinitely without a manager
	ReadAPI     *readapi.Server // if nil, tasks that need the read-only API are rejected
	WorkloadAPI WorkloadAPI     // if nil, tasks get their identities only as files
	Guard       *ledger.Ledger  // nil unless the node is guarded
	Logs        LogForwarding
	Describe    func() *api.NodeDescription
	// Dial connects to the next manager and returns its node ID. The agent handles backoff. silent
	// is the ID of the manager that has just stopped answering, or "".
	Dial func(ctx context.Context, silent string) (net.Conn, string, error)
	// Renew creates a pending key and returns its CSR.
	Renew func() (csr []byte, err error)
	// Install stores a new leaf durably before it returns. The agent then dials again.
	Install func(*api.InstallRequest) error

	// SetManagers is called when the list of managers has changed.
	SetManagers func(*api.ManagerList)
	// Evicted is called once, after all tasks were stopped and wiped. Run then returns.
	Evicted func(*api.EvictRequest)
	// Killed returns why the daemon has killed a task that has ended, or "". It may be nil.
	Killed func(taskID string) string
	Logger *slog.Logger
}

// Agent holds the tasks of this node. Safe for concurrent use.
type Agent struct {
	cfg     Config
	starts  chan struct{}  // semaphore with capacity startsMax
	lives   sync.WaitGroup // counts the goroutines of tasks
	parted  chan struct{}  // closed when the leader knows that this node has left
	usage   sampler
	secrets heldSecrets // the secrets and configs of this node's tasks

	identities keeper.Keeper         // its lock is taken after mu
	reads      reads.Watcher         // its lock is taken after mu
	logs       *logforward.Forwarder // its lock is taken after mu

	partOnce sync.Once     // closes parted
	sessions atomic.Uint64 // number of sessions opened so far
	waiting  atomic.Bool   // the last manager said that this node needs approval

	// keeping is held across calls of SetManagers and SetLimit. It is locked before mu.
	keeping sync.Mutex
	viewing sync.Mutex // held across ruleView; locked before mu
	// mu guards all fields below. It is never held during a call to the executor or to a function
	// of Config.
	mu      sync.Mutex
	adopted bool
	closed  bool // StopAll was called, so no new tasks are accepted
	// life is the context of the tasks' goroutines. Run or StopAll sets it. It is nil while neither
	// supervises the tasks.
	life     context.Context
	runEnded chan struct{} // closed when the Run that set life has ended
	changed  chan struct{} // closed and replaced when the tasks change; see wake
	parting  parting
	tasks    map[string]*task
	watchers map[*watcher]struct{}
	session  *session // the current session, whose assignment sets are applied
	next     *session // a newer one that has not sent a set yet
	lostLogs []string // see LostLogs

	transfers map[string]*api.TransferStart // the running transfers, by the name of their volume

	hostForbidden bool               // the zone's own ban on the host network; set with taskPolicy
	nodeAddress   string             // where tasks with their own network reach this node
	taskPolicy    *api.TaskPolicy    // refuse tasks that this policy does not allow
	viewRefusal   error              // why this node must not hold the view of its zone, or nil
	feeding       *feeding           // the current stream of network sets, or nil
	connection    *api.NetworkReport // the latest network report; replaced, never modified
	plane         bool               // whether the network process is running
	planes        uint64             // number of network processes seen so far
}

// watcher holds the updates that one Watch stream has yet to send. It is guarded by Agent.mu.
type watcher struct {
	wake    chan struct{} // capacity 1
	pending map[string]*api.TaskStatus
	parting parting // the last stage that was sent; only the stream uses it
}

// New returns an Agent without tasks.
func New(cfg Config) *Agent {
	if cfg.Offline == nil {
		cfg.Offline = forEver{}
	}
	if cfg.WorkloadAPI == nil {
		cfg.WorkloadAPI = onlyFiles{}
	}
	return &Agent{cfg: cfg, logs: newForwarder(cfg), starts: make(chan struct{}, startsMax), changed: make(chan struct{}), parted: make(chan struct{}),
		tasks: map[string]*task{}, secrets: heldSecrets{values: map[string]sensitive.Bytes{}}, watchers: map[*watcher]struct{}{}, connection: &api.NetworkReport{}}
}

// Run adopts the tasks that an earlier daemon left behind. It then keeps a session open, with one
// manager at a time, until ctx ends or the node is evicted. Tasks keep running when ctx ends. After
// StopAll, Run returns nil at once.
//
// Run returns the cause of ctx, or CodeEvicted, or CodeConflict if another Run is active. It also
// fails if the executor cannot list the existing tasks, because a task could then be started twice.
func (a *Agent) Run(ctx context.Context) error {
	if err := a.adopt(ctx); err != nil {
		return err
	}
	life, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan struct{})
	// The offline limit may have been reached before the daemon started.
	cut := a.cfg.Offline.Await(atOnce, nil)
	a.cutOff(cut)
	a.mu.Lock()
	if a.closed { // the node left or was evicted right after it started
		a.mu.Unlock()
		return nil
	}
	if a.life != nil {
		a.mu.Unlock()
		return warden.Errorf(warden.CodeConflict, "running the agent", "it is already running")
	}
	a.life, a.runEnded = life, ended
	a.mu.Unlock()
	if a.cfg.Guard != nil {
		defer a.cfg.Guard.Watch(a.obeyCharter)()
	}
	stopForwarding := a.resumeForwarding()
	stopReadAPI := a.resumeReadAPI(ctx)
	a.resumeIdentities(ctx)
	a.mu.Lock()
	for _, t := range a.tasks {
		a.spawn(t)
	}
	a.mu.Unlock()

	a.lives.Go(func() { a.watchOffline(life, cut) }) // ends when life is cancelled
	a.watchNetwork(life)
	err := a.dial(ctx)

	cancel()
	a.lives.Wait()
	stopForwarding()
	stopReadAPI()
	a.cfg.WorkloadAPI.Close()
	a.mu.Lock()
	a.life = nil
	a.secrets.keep(nil)
	a.wipeMade()
	a.mu.Unlock()
	close(ended)
	return err
}

// adopt takes over the tasks that the executor already has. After one success, it is a no-op.
func (a *Agent) adopt(ctx context.Context) error {
	a.mu.Lock()
	done := a.adopted
	a.mu.Unlock()
	if done {
		return nil
	}
	found, err := a.cfg.Executor.Adopt(ctx)
	if err != nil {
		return warden.Wrap("adopting tasks", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.adopted {
		return nil
	}
	a.adopted = true
	for _, e := range found {
		t := newTask(a, e.ID(), nil)
		t.exec, t.lease = e, adoptedLease(e)
		t.health = healthOf(e)
		t.attached = a.cfg.Network != nil && e.Netns() != ""
		t.status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Message: "adopted", TimeNs: time.Now().UnixNano(), Health: api.Health(t.health.State)}
		if t.health.State == executor.HealthStarting {
			t.status.State = api.TaskState_TASK_STARTING
		}
		if makerLostItsFolder(e) {
			t.making.deadline, t.failure = time.Now(), nextLost
		}
		a.tasks[t.id] = t
		// The first report must already name the share servers that do not answer.
		if user, able := e.(executor.ShareUser); able {
			t.noteSilentServers(user.SilentServers())
		}
		a.cfg.Logger.Info("adopted task", "task_id", t.id)
	}
	if a.cfg.Guard != nil {
		for id, record := range a.cfg.Guard.Bound(func(id string) bool { return a.tasks[id] != nil }) {
			a.tasks[id].signed = record
			a.tasks[id].limitJob(record.Task)
		}
	}
	return nil
}

// dial keeps a session open until ctx ends or the node is evicted. When a session delivers a new
// leaf, dial opens the next session with that leaf. The old session is served until the new one has
// taken over.
func (a *Agent) dial(parent context.Context) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	var sessions sync.WaitGroup
	var order atomic.Pointer[api.EvictRequest]
	backoff, silent := dialBackoffMin, ""
	for ctx.Err() == nil {
		conn, manager, err := a.cfg.Dial(ctx, silent)
		silent = ""
		if err == nil {
			s := newSession(a, manager)
			sessions.Go(func() { // ends when conn closes or ctx ends
				defer close(s.done)
				if evict := a.serve(ctx, s, conn); evict != nil {
					order.Store(evict)
					cancel()
				}
			})
			select {
			case <-s.renewed:
			case <-s.done:
				if s.fellSilent() {
					silent = manager
				}
				if s.endedWell() && !s.endedHere() {
					warden.Sleep(ctx, s.redial.Load().pause(time.Now()))
				}
			}
			if s.endedWell() {
				backoff = s.redial.Load().backoff(time.Now())
				continue
			}
		} else if ctx.Err() == nil {
			a.cfg.Logger.Warn("could not open session", "error", err, "retry_within", backoff)
		}
		warden.Sleep(ctx, backoff/2+rand.N(backoff/2))
		backoff = min(2*backoff, dialBackoffMax)
	}
	sessions.Wait()
	if evict := order.Load(); evict != nil {
		a.cfg.Evicted(evict)
		return warden.Errorf(warden.CodeEvicted, "keeping a session", "the cluster removed this node")
	}
	return context.Cause(parent)
}

// Redial closes the current session, so that the agent dials the next manager.
func (a *Agent) Redial() {
	a.mu.Lock()
	s := a.session
	a.mu.Unlock()
	if s != nil {
		s.finish()
	}
}

// Tasks returns the IDs of the tasks that this node has, running or ended, sorted.
func (a *Agent) Tasks() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.tasks))
}

// Session returns the manager ID and the start time of the current session. The ID is "" if there
// is no session.
func (a *Agent) Session() (managerID string, since time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.session == nil {
		return "", time.Time{}
	}
	return a.session.manager, a.session.since
}

// StopAll stops all tasks, wipes them and their secrets, and returns when nothing is left. The
// agent accepts no more tasks afterwards. StopAll may be called during or after Run. If ctx ends
// first, it returns CodeTimeout or CodeUnavailable with the number of remaining tasks.
func (a *Agent) StopAll(ctx context.Context) error { return a.stopAll(ctx, logforward.LastWait) }

// stopAll is StopAll with a limit on how long each ended task's log waits for its receivers.
func (a *Agent) stopAll(ctx context.Context, logWait time.Duration) error {
	defer a.logs.Hurry(logWait)()
	a.mu.Lock()
	a.closed, a.viewRefusal = true, errViewGone
	a.wake()
	a.mu.Unlock()
	a.ruleView()
	if err := a.adopt(ctx); err != nil {
		return err
	}
	a.mu.Lock()
	for _, t := range a.tasks {
		// A task that is already stopping may have a longer grace period, so shorten it.
		if (t.stopping || t.isIll) && t.exec != nil {
			// The goroutine ends when the task or ctx ends. task.live handles the outcome.
			go t.exec.Stop(ctx, evictGrace)
		}
		t.grace = evictGrace
		t.order(true)
	}
	a.secrets.keep(nil) // No task will start, and the logs may take a while.
	for len(a.tasks) > 0 && ctx.Err() == nil {
		own := a.life == nil
		if own { // Run is not active, so supervise the tasks from here
			life, cancel := context.WithCancel(ctx)
			defer cancel()
			a.life, a.runEnded = life, nil
			defer a.release()
			for _, t := range a.tasks {
				a.spawn(t)
			}
		}
		changed, ended := a.changed, a.runEnded
		a.mu.Unlock()
		select {
		case <-changed:
		case <-ended:
		case <-ctx.Done():
		}
		a.mu.Lock()
	}
	left := len(a.tasks)
	a.secrets.keep(nil)
	a.mu.Unlock()
	if left > 0 {
		return warden.Recode(warden.CodeOf(ctx.Err()), "stopping all tasks", warden.Errorf(warden.CodeTimeout, "", "%d tasks are left", left))
	}
	a.clearLogs(min(logWait, gapWait))
	return nil
}

// release ends the supervision that StopAll took over. Any remaining tasks keep running
// unsupervised.
func (a *Agent) release() {
	a.lives.Wait()
	a.mu.Lock()
	a.life = nil
	a.mu.Unlock()
}

// spawn starts the task's goroutine, unless it is already running or a.life is nil. The caller
// holds mu.
func (a *Agent) spawn(t *task) {
	if t.living || a.life == nil {
		return
	}
	t.living = true
	t.wantIdentity() // An earlier call of live may have dropped the identity.
	life := a.life
	a.lives.Go(func() { // ends when life is cancelled or the task is removed
		t.live(life)
		a.mu.Lock()
		t.living = false
		a.mu.Unlock()
	})
}

// forget removes a wiped task from the agent.
func (a *Agent) forget(t *task) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.tasks, t.id)
	if t.signed.Task != nil {
		a.cfg.Guard.Unbind(t.id)
	}
	a.wake()
	a.cfg.Logger.Info("removed task", "task_id", t.id)
}

// tell queues the task's status on every Watch stream. The caller holds mu.
func (a *Agent) tell(t *task) {
	for w := range a.watchers {
		w.add(t)
	}
}

// add queues the task's status for sending. The caller holds Agent.mu.
func (w *watcher) add(t *task) {
	if w.pending == nil {
		w.pending = map[string]*api.TaskStatus{}
	}
	w.pending[t.id] = t.status
	w.poke()
}

// poke wakes the stream, which then sends the pending updates.
func (w *watcher) poke() { chans.Notify(w.wake) }

// reportable returns s as valid UTF-8 of at most textMax bytes, for use in a report.
func reportable(s string) string {
	return warden.Cut(strings.ToValidUTF8(s, ""), textMax)
}

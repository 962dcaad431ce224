// Package orchestrator creates the tasks of services and places them on nodes. It runs on the
// leader only.
//
// Two pure functions make the decisions, and one loop commits them. Reconcile turns services into
// tasks. It scales services, restarts tasks with backoff, rolls out updates, trims the task
// history, and moves tasks off nodes that are down, drained, removed or unsuitable. Schedule
// assigns waiting tasks to nodes with the help of package scheduler.
//
// The orchestrator does not talk to nodes; package dispatcher does. It also does not decide whether
// a service is allowed; package control and the rules of the store do.
//
// Invariants:
//   - A task is never restarted. It is replaced by a new task.
//   - The silence of a node never ends a task before another task has taken over, unless the task
//     has a lease.
//   - A task of an exclusive service is not placed while another may write to one of its folders.
//   - Each task that should run has a slot, and a service never uses more slots than it has
//     replicas.
//   - The store refuses a decision that rests on a stale view of versions, zones, availability or
//     free resources. The orchestrator then decides again.
//   - Everything that must survive a change of leader is in the replicated records. Backoff and the
//     pauses of a rollout are measured from command times. Only the recent task failures that count
//     against a node are kept in memory. The loop derives all its other state from the records.
//
// The orchestrator trusts the store's view and the liveness that was reported to the leader. One
// pass does the work of SwarmKit's replicated orchestrator, restart supervisor, task reaper and
// constraint enforcer.
package orchestrator

import (
	"context"
	"log/slog"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// Config holds the dependencies of an Orchestrator.
type Config struct {
	Store interface {
		View() *store.View
		Watch(kinds ...api.Kind) *store.Watcher
		Propose(ctx context.Context, cmd *api.Command) (*api.Result, error)
	}
	// Liveness returns what the leader knows about a node's session. UNKNOWN means that a new
	// leader has not heard from the node yet: the node keeps its tasks but gets no new ones.
	Liveness func(nodeID string) api.Liveness
	// Absence returns what happens to the tasks of a DOWN node. If Absence is nil, they are
	// replaced.
	Absence func(nodeID string) api.Absence
	Leases  Leases // if nil, no lease ever ends
	// LivenessChanged returns a channel that receives a signal whenever a result of Liveness or
	// Absence may have changed. Run calls it once.
	LivenessChanged func() <-chan struct{}
	NodeID          string // this manager's ID, recorded as the author of commands
	Logger          *slog.Logger
	Now             func() time.Time // defaults to time.Now
	Counts          *Counts          // optional
}

// Orchestrator is the loop that commits the decisions of Reconcile and Schedule. Create one with
// New. Only Run uses the fields other than cfg.
type Orchestrator struct {
	cfg      Config
	contact  func(nodeID string) contact
	failures failures
	nodes    map[string]*api.Node // all nodes except evicted ones, by ID
	sorted   []string             // caches the result of nodeIDs
	live     map[string]contact   // cached results of contact, by node ID
	looked   time.Time            // when live was last refreshed in full
	waiting  map[string]uint64    // tasks that wait for a node: the last version seen, by ID
	rolling  map[string]bool      // IDs of services with old or absent tasks to replace
	global   map[string]bool      // IDs of services that run a task on each node
	short    map[string]bool      // IDs of services whose update has tasks without a node
	wakes    map[string]int64     // by service ID: the command time at which to reconcile again
	starts   int64                // the command time at which the next backoff ends, or 0
	refusals int                  // number of consecutive passes in which a step was refused
	// unsure is true while a proposal whose outcome is unknown may still be applied.
	unsure bool
	memory memory
	slots  []slot // cleared buffer for the next pass
}

// New returns an orchestrator that does nothing until Run is called.
func New(cfg Config) *Orchestrator {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Leases == nil {
		cfg.Leases = justRenewed
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Orchestrator{cfg: cfg, contact: contacts(cfg.Liveness, cfg.Absence),
		failures: make(failures), nodes: make(map[string]*api.Node), live: make(map[string]contact),
		waiting: make(map[string]uint64), rolling: make(map[string]bool), global: make(map[string]bool), short: make(map[string]bool), wakes: make(map[string]int64)}
}

// watched lists the kinds of records whose changes the loop follows.
var watched = []api.Kind{
	api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_SECRET,
	api.Kind_KIND_CONFIG, api.Kind_KIND_CLUSTER, api.Kind_KIND_ZONE, api.Kind_KIND_NETWORK, api.Kind_KIND_VOLUME,
	api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_CONFIG_VERSION,
}

// Run orchestrates until ctx ends, and then returns nil. The caller cancels ctx when this manager
// stops being the leader.
//
// Run reacts at once to each change of a service, task, node, secret or liveness, and reconciles
// only the affected services. Changes that arrive while proposals are in flight are handled
// together in the next pass. Run must not be called concurrently. It returns CodeUnavailable when
// the store closes.
func (o *Orchestrator) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := o.cfg.Store.Watch(watched...)
	defer w.Close()
	changed, ended := make(chan struct{}), make(chan error, 1)
	go func() { // ends when ctx ends or the watcher closes
		for {
			if err := w.Wait(ctx); err != nil {
				ended <- err
				return
			}
			select {
			case changed <- struct{}{}:
			case <-ctx.Done():
				ended <- ctx.Err()
				return
			}
		}
	}()
	livenessChanged := o.cfg.LivenessChanged()
	liveness := livenessChanged // set to nil while the loop waits for rested
	var rested <-chan time.Time
	todo := work{all: true}
	for {
		var timer <-chan time.Time
		v, c := w.TakeView()
		o.note(v, c, &todo)
		wait, done := o.pass(ctx, v, todo)
		if wait > 0 {
			timer = time.After(wait)
		}
		for todo = (work{all: !done}); !todo.now; {
			select {
			case <-changed:
				// The changes are taken here and not in the goroutine, so that all changes during a
				// pass cause only one further pass.
				v, c := w.TakeView()
				o.note(v, c, &todo)
			case <-liveness:
				o.look(&todo)
				if rest := time.Duration(len(o.nodes)) * lookRest; rest > waitMin {
					liveness, rested = nil, time.After(rest)
				}
			case <-rested:
				liveness = livenessChanged
			case <-timer:
				todo.now = true
			case err := <-ended:
				if ctx.Err() != nil {
					return nil
				}
				return warden.Wrap("orchestrating", err)
			}
		}
	}
}

// Once commits one pass over all services. It repeats the pass a few times if the store refuses a
// step, and then leaves that step to Run. It must not be called concurrently with Run.
func (o *Orchestrator) Once(ctx context.Context) error {
	for range 6 {
		wait, done := o.pass(ctx, o.cfg.Store.View(), work{all: true})
		if done {
			return nil
		}
		if !warden.Sleep(ctx, wait) {
			return warden.Wrap("bringing the tasks up to date", ctx.Err())
		}
	}
	return nil
}

// work describes what the next pass has to reconcile.
type work struct {
	now bool // a pass is needed; if false, the loop keeps waiting
	all bool
	// services holds the IDs of the services to reconcile. Each value is the set of slots whose
	// past tasks are needed. A nil set stands for all slots.
	services map[string]map[uint64]bool
}

// service marks the service and all its slots for reconciliation.
func (w *work) service(id string) {
	if w.services == nil {
		w.services = make(map[string]map[uint64]bool)
	}
	w.now, w.services[id] = true, nil
}

// slot marks the service for reconciliation because a task in the slot has changed.
func (w *work) slot(id string, slot uint64) {
	slots, known := w.services[id]
	if !known {
		w.service(id)
		slots = make(map[uint64]bool)
		w.services[id] = slots
	}
	if slots != nil {
		slots[slot] = true
	}
}

// history returns the slots of the service whose past tasks are needed, or nil for all slots.
func (w *work) history(v *store.View, id string) map[uint64]bool {
	if s := v.Service(id); s == nil || looksBack(s.Policy()) {
		return nil
	}
	return w.services[id]
}

// tasks returns the tasks that are needed to reconcile a service, ordered by slot. During a rollout
// most tasks are past tasks, so it includes those only for the marked slots where possible.
func (w *work) tasks(v *store.View, id string) []*api.Task {
	slots := w.history(v, id)
	if slots == nil {
		return v.TasksByService(id)
	}
	tasks := v.PresentByService(id)
	out := make([]*api.Task, 0, len(tasks)+len(slots)*(1+warden.TaskHistoryPerSlot))
	for _, slot := range slices.Sorted(maps.Keys(slots)) {
		for len(tasks) > 0 && tasks[0].GetSlot() <= slot {
			if tasks[0].GetSlot() < slot {
				out = append(out, tasks[0])
			}
			tasks = tasks[1:]
		}
		out = append(out, v.TasksBySlot(id, slot)...)
	}
	return append(out, tasks...)
}

// note updates the loop's state from the changes that lead to v, and adds the resulting work to
// todo.
func (o *Orchestrator) note(v *store.View, c store.Changes, todo *work) {
	o.memory.advance(v, c)
	if c.Resync {
		todo.now, todo.all = true, true
		return
	}
	// the names of the volumes that have changed, or whose task has started
	volumes := make(map[string]bool)
	defer o.noteData(v, volumes, todo)
	versionRemoved := false
	for _, k := range c.Keys {
		switch k.Kind {
		case api.Kind_KIND_TASK:
			t := v.Task(k.ID)
			if o.noteTask(k.ID, t, todo); t.GetStatus().GetState() >= api.TaskState_TASK_STARTING {
				for name := range t.Volumes() {
					volumes[name] = true
				}
			}
		case api.Kind_KIND_SERVICE:
			todo.service(k.ID)
		case api.Kind_KIND_NODE:
			o.noteNode(v, k.ID, todo)
		// An admin may have confirmed that the host of a removed node is off. After a theft, an
		// update may have to stop waiting for a pull.
		case api.Kind_KIND_TOMBSTONE:
			o.noteNode(v, k.ID, todo)
			todo.now = todo.now || len(o.waiting) > 0
			for id := range o.rolling {
				todo.service(id)
			}
		// An edit of a zone may change what its nodes may run. A new zone affects no task.
		case api.Kind_KIND_ZONE:
			if v.Object(k.Kind, k.ID).GetZone().GetMeta().GetVersion() != 1 {
				todo.now, todo.all = true, true
			}
		// A hold may have begun or ended, or a volume that blocked a task may have been removed.
		case api.Kind_KIND_VOLUME:
			if v.Object(k.Kind, k.ID).GetVolume().GetHold() != nil {
				for _, t := range v.TasksByVolume(k.ID) {
					todo.service(t.GetServiceId())
				}
			}
			volumes[path.Base(k.ID)] = true // See store.VolumeID.
		// A paused update may have lost its way back.
		case api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_CONFIG_VERSION:
			versionRemoved = versionRemoved || v.Object(k.Kind, k.ID) == nil
		// The workload CA, the company CA or the lifetime of SVIDs may have changed.
		case api.Kind_KIND_CLUSTER:
			for _, s := range v.Services() {
				if firstfiles.ServiceAsks(s) {
					todo.service(s.GetId())
				}
			}
			fallthrough
		// More addresses may be available.
		case api.Kind_KIND_NETWORK:
			todo.now = todo.now || len(o.waiting) > 0
		// Only an edit of a secret or config matters, because a new or removed one has no users.
		default:
			if v.File(k.ID).GetMeta().GetVersion() > 1 {
				todo.now, todo.all = true, true
			}
		}
	}
	if versionRemoved {
		for _, s := range v.Services() {
			if s.GetUpdateStatus().GetState().Paused() {
				todo.service(s.GetId())
			}
		}
	}
}

// noteTask adds the work that a changed task causes. A task that merely progresses toward running
// causes work in three cases. A rollout may be waiting for the task. The task's restart may have to
// be planned. Or, while o.unsure is set, a proposal with an unknown outcome may have created the
// task, so that its slot may have two tasks.
func (o *Orchestrator) noteTask(id string, t *api.Task, todo *work) {
	if !waiting(t) {
		delete(o.waiting, id)
	}
	switch state := t.GetStatus().GetState(); {
	case t == nil: // others delete only tasks that are history, so there is nothing to do
	case waiting(t):
		if o.waiting[id] != t.GetMeta().GetVersion() {
			o.waiting[id] = t.GetMeta().GetVersion()
			todo.service(t.GetServiceId())
		}
	case state.Ended():
		o.failures.note(t, max(o.cfg.Now().UnixNano(), t.GetMeta().GetUpdatedNs()))
		todo.slot(t.GetServiceId(), t.GetSlot())
	case o.unsure:
		todo.service(t.GetServiceId())
	case state == api.TaskState_TASK_RUNNING && o.rolling[t.GetServiceId()], firstfiles.AsksForRestart(t.GetSpec()):
		todo.slot(t.GetServiceId(), t.GetSlot())
	}
}

// waiting reports whether the task waits for a node.
func waiting(t *api.Task) bool {
	return t != nil && t.GetNodeId() == "" && shouldRun(t) && !t.GetStatus().GetState().Ended() && !isNotice(t)
}

// noteNode updates the cached record of a node. It adds work only if a field that matters for
// placement has changed.
func (o *Orchestrator) noteNode(v *store.View, id string, todo *work) {
	old, next := o.nodes[id], v.Node(id)
	if next == nil || v.Tombstone(id) != nil {
		next = nil
		delete(o.nodes, id)
		delete(o.live, id)
	} else {
		o.nodes[id] = next
	}
	if old == nil || next == nil {
		o.sorted = nil
	}
	if sameNode(old, next) {
		return
	}
	if old == nil {
		o.live[id] = o.contact(id)
	}
	o.concern(v, id, todo)
}

// concern adds the work that a change of the node causes. It marks the global services and the
// services with tasks on the node. It also requests a pass if tasks are waiting, because they may
// now fit on the node.
func (o *Orchestrator) concern(v *store.View, nodeID string, todo *work) {
	todo.now = todo.now || len(o.waiting) > 0
	for id := range o.global {
		todo.service(id)
	}
	for _, t := range v.TasksByNode(nodeID) {
		todo.service(t.GetServiceId())
	}
}

// look refreshes the liveness of all nodes, and adds the work that the changes cause.
func (o *Orchestrator) look(todo *work) {
	o.looked = o.cfg.Now()
	v := o.cfg.Store.View()
	// Without waiting tasks, absent tasks and updates, it matters only whether a node is down.
	steady := sync.OnceValue(func() bool {
		return len(o.waiting)+len(o.rolling) == 0 && !slices.ContainsFunc(v.Services(), func(s *api.Service) bool { return s.GetUpdateStatus().GetState().Ongoing() })
	})
	for id := range o.nodes {
		if was, is := o.live[id], o.contact(id); is != was {
			o.live[id] = is
			o.memory.markNode(id)
			if was.liveness == api.Liveness_LIVENESS_DOWN || is.liveness == api.Liveness_LIVENESS_DOWN || !steady() {
				o.concern(v, id, todo)
			}
		}
	}
}

// Bounds of the waits between passes.
const (
	// waitMin is the shortest wait. It also applies if the clock is behind the command times.
	waitMin = 10 * time.Millisecond
	// retryMin is the first delay after a refused step. The delay doubles up to retryMax.
	retryMin = 10 * time.Millisecond
	retryMax = 10 * time.Second
	// lookPeriod is the maximum age of the cached liveness that a pass uses.
	lookPeriod = time.Second
	// lookRest times the number of nodes is the least time between two reactions to changes of
	// liveness. Each reaction visits all nodes, and after a failover the liveness of all nodes
	// changes.
	lookRest = lookPeriod / warden.NodesMax
)

// pass decides and commits the work in todo. It returns the delay until the next pass is needed
// even without a change, or 0 if none is needed. It also reports whether all steps were committed.
func (o *Orchestrator) pass(ctx context.Context, v *store.View, todo work) (time.Duration, bool) {
	defer o.cfg.Counts.pass(time.Now())
	now := o.cfg.Now()
	if todo.all {
		o.reread(v)
	} else if now.Sub(o.looked) > lookPeriod {
		o.look(&todo)
	}
	steps := o.decide(v, max(now.UnixNano(), v.Time()), todo)
	// If a step is not committed, the next pass reads everything again and so undoes these notes.
	o.remember(steps)
	unplaced := unplacedUpdates(v, steps)
	stateTime := v.Time() // The view must not keep old records in memory during a long commit.
	if len(steps) > warden.WatchKeysMax {
		// Free the old view. So many steps cause a resync, which drops the memory anyway.
		o.memory = memory{}
	}
	done, lost := o.commit(ctx, steps)
	if done {
		for id := range unplaced {
			o.wakes[id] = now.UnixNano()
		}
	}
	if len(steps) > 0 { // the steps may have changed which slots are vacancies
		for id := range o.short {
			o.wakes[id] = now.UnixNano()
		}
	}
	switch {
	case lost:
		o.unsure = true
	// A later command was committed, so the proposal with the unknown outcome has either been
	// applied or never will be. A full pass picks up its effects.
	case o.unsure && done && len(steps) > 0:
		o.unsure, o.refusals = false, 0
		return retryMin, false
	}
	next := o.starts
	for _, at := range o.wakes {
		if next == 0 || at < next {
			next = at
		}
	}
	var wait time.Duration
	if next != 0 {
		wait = max(waitMin, time.Duration(next-max(o.cfg.Now().UnixNano(), stateTime)))
	}
	if done {
		o.refusals = 0
		return wait, true
	}
	retry := min(retryMax, retryMin<<min(o.refusals, 12))
	o.refusals++
	if wait == 0 || retry < wait {
		return retry, false
	}
	return wait, false
}

// unplacedUpdates returns the ID of each service with an ongoing update if the steps say for the
// first time that one of its tasks has found no node. The update may have waited only for that
// answer. v is the view from before the steps.
func unplacedUpdates(v *store.View, steps []Step) map[string]bool {
	ids := map[string]bool{}
	for _, step := range steps {
		for _, op := range step {
			t := op.GetPut().GetObject().GetTask()
			if !waiting(t) || t.GetStatus().GetReasonClass() == "" {
				continue
			}
			old := v.Task(t.GetId())
			if old != nil && old.GetStatus().GetReasonClass() == "" && v.Service(t.GetServiceId()).GetUpdateStatus().GetState().Ongoing() {
				ids[t.GetServiceId()] = true
			}
		}
	}
	return ids
}

// reread discards the loop's cached state and rebuilds it from the view.
func (o *Orchestrator) reread(v *store.View) {
	o.memory, o.sorted = newMemory(v), nil
	clear(o.nodes)
	for _, n := range v.Nodes() {
		if v.Tombstone(n.GetId()) == nil {
			o.nodes[n.GetId()] = n
		}
	}
	clear(o.live)
	for id := range o.nodes {
		o.live[id] = o.contact(id)
	}
	o.looked = o.cfg.Now()
	clear(o.rolling)
	clear(o.global)
	clear(o.short)
	clear(o.wakes)
	clear(o.waiting)
	for t := range v.EachTask("") {
		if waiting(t) {
			o.waiting[t.GetId()] = t.GetMeta().GetVersion()
		}
		o.failures.note(t, max(o.looked.UnixNano(), v.Time()))
	}
}

// record returns the node, or nil if it does not exist or was evicted. It falls back to the view
// for a node that note has not seen yet, so that the tasks of that node do not count as lost.
func (o *Orchestrator) record(v *store.View, id string) *api.Node {
	if n := o.nodes[id]; n != nil || v.Tombstone(id) != nil {
		return n
	}
	return v.Node(id)
}

// remember updates o.waiting from the steps that the loop commits, so that the loop's own
// changes cause no further pass when the watcher reports them.
func (o *Orchestrator) remember(steps []Step) {
	for _, step := range steps {
		for _, op := range step {
			t := op.GetPut().GetObject().GetTask()
			switch {
			case t == nil:
				delete(o.waiting, op.GetDelete().GetId())
			case waiting(t):
				o.waiting[t.GetId()] = op.GetPut().GetExpect() + 1
			default:
				delete(o.waiting, t.GetId())
			}
		}
	}
}

package orchestrator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/store"
)

// Input is a snapshot of the cluster. Reconcile and Schedule do not modify its messages.
type Input struct {
	Services []*api.Service // sorted by ID
	// Tasks is sorted by ID. A task whose service is not in Services belongs to a removed service.
	Tasks   []*api.Task
	Nodes   []*api.Node   // all nodes except evicted ones
	Secrets []*api.Secret // secrets and configs
	Zones   []*api.Zone
	Volumes []*api.Volume
	// Tombstones is sorted by ID.
	Tombstones []*api.Tombstone
	// Opens reports whether tasks of the zone may join the network. If Opens is nil, every network
	// is open to every zone.
	Opens func(networkID, zone string) bool
	// Versions reports whether the secret has the version. If Versions is nil, every version
	// exists.
	Versions func(secretID string, version uint64) bool
	// Stolen reports whether a thief may have the version of the secret. It may be nil.
	Stolen func(secretID string, version uint64) bool
	// Addresses returns how many tasks on the node can have an address. If Addresses is nil, there
	// is no limit.
	Addresses func(nodeID string) int
	Liveness  func(nodeID string) api.Liveness
	Absence   func(nodeID string) api.Absence // see Config.Absence; may be nil
	Leases    Leases                          // if nil, no lease ever ends
	Strategy  api.PlacementStrategy           // default for services that set no strategy
	Now       int64                           // command time, in Unix nanoseconds
	NewID     func() string                   // returns the ID for a new task

	ApplyVersion uint32       // the cluster's apply version
	Cluster      *api.Cluster // has the workload CA and the lifetime of SVIDs; may be nil
}

// Read builds an Input from a view. Input.Now is the given time or the time of the last command,
// whichever is later.
func Read(v *store.View, liveness func(nodeID string) api.Liveness, now time.Time) Input {
	in := Input{
		Services: v.Services(), Tasks: v.Tasks(), Secrets: append(v.Secrets(), v.Configs()...), Versions: versions(v), Zones: v.Zones(), Volumes: v.Volumes(), Opens: opens(v), Liveness: liveness,
		Now: max(now.UnixNano(), v.Time()), NewID: warden.NewID, ApplyVersion: v.ApplyVersion(), Cluster: v.Cluster(),
	}
	in.Addresses, in.Strategy, in.Tombstones = addresses(v), v.Cluster().GetPlacementStrategy(), v.Tombstones()
	in.Stolen = stolen(v)
	for _, n := range v.Nodes() {
		if v.Tombstone(n.GetId()) == nil {
			in.Nodes = append(in.Nodes, n)
		}
	}
	return in
}

func versions(v *store.View) func(secretID string, version uint64) bool {
	return func(id string, n uint64) bool { return v.FileVersion(id, n) != nil }
}

// addresses returns the function for Input.Addresses. It returns nil as long as the address pools
// are not used up.
func addresses(v *store.View) func(nodeID string) int {
	if v.PoolsUsedUp() {
		return v.AddressesOf
	}
	return nil
}

func opens(v *store.View) func(networkID, zone string) bool {
	return func(id, zone string) bool { return slices.Contains(v.Network(id).GetZones(), zone) }
}

// Step is a list of operations that must be applied together, in one command.
type Step []*api.Operation

// Reconcile returns the steps that give each service the right number of tasks, with the right spec
// and on suitable nodes. next is the command time at which there will be more to do even if nothing
// changes, or 0.
//
// The rules are:
//   - A slot without a task gets one. If a service has too many slots, it first gives up those
//     whose task does not run, then those whose task is outdated, then those on the nodes with the
//     most tasks of the service.
//   - A task that ended by itself is replaced according to the service's current restart condition.
//     If the task did its work (see worked), the replacement waits for the service's restart delay,
//     which defaults to RestartDelayMin. Otherwise the delay doubles with each consecutive failure,
//     up to RestartDelayMax. A task that ran for longer than RestartDelayMax resets the count.
//     After restart_attempts_max consecutive restarts, the slot gets no new task. A task that its
//     node stopped at the offline limit is always replaced.
//   - A task whose node is down stays until a stand-in has taken over (see setAside).
//   - A task is orphaned if its node is removed. A task is told to stop if its node is
//     drained, is in or moves to another zone, violates a constraint, is in a zone that one of the
//     task's secrets may not enter, or has another task with the same host port. In both cases the
//     task is replaced at once, regardless of the restart condition. With the order start-first, a
//     task in a planned move stays until its successor takes connections (see mayLinger).
//   - A task of an exclusive service that writes to a shared folder is orphaned only once its end
//     is proven (see fence.go).
//   - An outdated task (see changed) is replaced at once if it does not run, and otherwise slot by
//     slot (see roll). If new tasks fail, the update is paused or rolled back (see judge). While
//     the update is paused, running tasks stay and new tasks get the last spec that worked, unless
//     they are trials of new secrets (see retries.go). With the order start-first, the old task of
//     a slot stays until the new one takes connections (see pair). Otherwise it stays until its
//     node has pulled the new image (see pull.go).
//   - A task whose program reads its identity only once is replaced before that identity stops
//     working (see restartForIdentity).
//   - A task on a node that needs an upgrade is replaced only if its successor would find another
//     node (see upgrade.go).
//   - Every task gets the current version of the secrets and configs that its node replaces in
//     place, even a task that is about to be replaced.
//   - Each slot keeps its newest TaskHistoryPerSlot ended tasks. A removed slot or service keeps
//     none.
//   - A container of `docker run` has rules of its own (see container). Without a restart policy,
//     its task is never replaced once it has a node.
//   - A job with rounds has tasks only while a round is open (see job).
//
// Steps that take a task off a node come first. Once the steps are applied, a second call at the
// same time only deletes orphaned tasks, or goes on with an update that has resumed. Delays are
// measured from the command times in the records, and the progress of a rollout is derived from the
// tasks, so a new leader continues where the old one stopped. Reconcile is pure, except that it
// calls NewID.
func Reconcile(in Input) (steps []Step, next int64) {
	r := reconcile(in, newCluster(in))
	for _, at := range r.wakes {
		if next == 0 || at < next {
			next = at
		}
	}
	return r.steps(), next
}

// reconcile implements Reconcile for the services and tasks in the input. It reads nodes and
// secrets from c instead of the input.
func reconcile(in Input, c *cluster) *reconciler {
	r := &reconciler{in: in, cluster: c, wakes: make(map[string]int64), rolling: make(map[string]bool), global: make(map[string]bool), short: make(map[string]bool)}
	tasks := byService(in.Tasks)
	for _, s := range in.Services {
		own, notices := splitNotices(tasks[s.GetId()])
		if s.GetSpec().GetRun() != nil {
			r.container(s, own)
		} else if s.GetRounds() != nil {
			r.job(s, own)
		} else {
			r.service(s, own)
		}
		r.updateNotices(notices)
		delete(tasks, s.GetId())
	}
	if len(tasks) > 0 {
		for _, t := range in.Tasks {
			if _, gone := tasks[t.GetServiceId()]; gone && !r.keepsExit(t) {
				r.drop(nil, t, "the service was removed")
			}
		}
	}
	return r
}

// byService groups the tasks by service ID. It copies nothing if the tasks of each service are
// adjacent.
func byService(tasks []*api.Task) map[string][]*api.Task {
	out := make(map[string][]*api.Task)
	for from := 0; from < len(tasks); {
		id, to := tasks[from].GetServiceId(), from+1
		for to < len(tasks) && tasks[to].GetServiceId() == id {
			to++
		}
		if known := out[id]; known == nil {
			out[id] = tasks[from:to:to]
		} else {
			out[id] = append(known, tasks[from:to]...)
		}
		from = to
	}
	return out
}

type reconciler struct {
	in      Input
	cluster *cluster
	ends    []Step // steps that end tasks, including their replacements
	starts  []Step
	marks   []Step // steps that only record the absence of tasks
	deletes []Step
	wakes   map[string]int64 // by service ID: when to reconcile the service again
	// rolling holds the IDs of services that still run old tasks or have absent ones. Such a
	// service is reconciled again whenever one of its tasks starts running.
	rolling map[string]bool
	// global holds the IDs of global services, which are reconciled again whenever a node changes.
	global map[string]bool
	// short holds the IDs of services whose update has tasks without a node. Such a service is
	// reconciled again in every pass.
	short map[string]bool
	// notices holds the notices that the present service should have; see upgrade.go.
	notices []*api.Task
	// leaving holds the tasks that this pass may take off nodes that need an upgrade, and arriving
	// holds their successors; see findStranded.
	leaving, arriving []*api.Task
}

func (r *reconciler) steps() []Step { return slices.Concat(r.ends, r.marks, r.starts, r.deletes) }

// wake requests that the service be reconciled again at the given time, or earlier.
func (r *reconciler) wake(s *api.Service, at int64) { r.wakeByID(s.GetId(), at) }

// isDue reports whether the time has come. If not, the service is reconciled again at that time.
func (r *reconciler) isDue(w *want, at int64) bool {
	if at > r.in.Now {
		r.wake(w.service, at)
		return false
	}
	return true
}

// wakeByID is like wake, for a service that may have been removed.
func (r *reconciler) wakeByID(serviceID string, at int64) {
	if old := r.wakes[serviceID]; old == 0 || at < old {
		r.wakes[serviceID] = at
	}
}

// want describes the tasks that a service should have at present.
type want struct {
	service *api.Service
	policy  *api.UpdatePolicy
	// paused is true if the service's update is paused. spec is then the previous spec, if that
	// spec is still usable.
	paused bool
	// fallsBack is true if the update was paused before this pass, and spec is the previous spec.
	fallsBack   bool
	spec        *api.TaskSpec // with references to secrets resolved to versions
	version     uint64        // version of spec
	constraints []scheduler.Constraint
	broken      bool // a constraint does not parse, so no node meets it

	// These fields are set during a pause; see retries.go.
	retries *api.Retries
	trial   *api.TaskSpec // nil if the pause has no trials
	trying  bool          // a slot has a trial

	free int // how many more tasks may start; -1 means no limit

	stranded  map[string]bool // IDs of the tasks that wait for their node's upgrade, see upgrade.go
	vacant    map[string]bool // IDs of the tasks whose slots are vacancies, see findVacancies
	blameless map[string]bool // IDs of waiting tasks that the update does not count as failed

	// last, changes and behind cache the latest comparison with spec, because many tasks share one
	// spec. last is the task spec that was compared.
	last    *api.TaskSpec
	changes bool // result of api.Changed
	behind  bool // last has another version of a secret or config

	// stale and fresh cache the input and the result of the latest refresh.
	stale, fresh *api.TaskSpec
}

func (r *reconciler) want(s *api.Service) *want {
	w := &want{service: s, policy: s.Policy()}
	if s.GetSpec().GetMode().Job() { // an updated job starts over, so no update policy applies
		w.policy = &api.UpdatePolicy{}
	}
	if state := s.GetUpdateStatus().GetState(); state.Paused() {
		w.paused = true
		w.retries, w.trial = r.cluster.retries(s, state)
		if spec := r.cluster.previous(s); spec != nil && state == api.UpdateState_UPDATE_PAUSED && !s.GetUpdateStatus().GetRebalances() {
			w.ask(spec, s.Fallback().GetSpecVersion())
			w.fallsBack = true
			return w
		}
	}
	spec := s.GetSpec().GetTask()
	if s.GetRounds() != nil {
		spec = s.RoundSpec(r.cluster.secretNamed)
	}
	w.ask(r.cluster.resolve(spec), s.GetSpecVersion())
	return w
}

// resolve returns the spec with the current version of each secret and config that it follows.
func (c *cluster) resolve(spec *api.TaskSpec) *api.TaskSpec {
	return api.Resolve(spec, func(id string) uint64 { return c.secret(id).GetCurrentVersion() })
}

// ask sets the spec that the service's tasks should run.
func (w *want) ask(spec *api.TaskSpec, version uint64) {
	w.spec, w.version, w.constraints, w.broken, w.last = spec, version, nil, false, nil
	for _, text := range spec.GetConstraints() {
		c, err := scheduler.ParseConstraint(text)
		w.broken = w.broken || err != nil
		w.constraints = append(w.constraints, c)
	}
}

// changed reports whether the task is outdated and must be replaced. A task is outdated in these
// cases:
//   - Its spec differs from the wanted spec (see api.Changed).
//   - It has other versions of secrets or configs, and cannot get them in place because it has no
//     node yet or its node cannot refresh them.
//   - It has not ended, the service's constraints have changed, and the task has no node yet or its
//     node does not meet the new constraints.
func (w *want) changed(t *api.Task, n *host) bool {
	if w.last != t.GetSpec() || w.last == nil {
		w.last, w.changes, w.behind = t.GetSpec(), api.Changed(w.spec, t.GetSpec()), api.Behind(w.spec, t.GetSpec())
	}
	switch {
	case w.changes, w.behind && (t.GetNodeId() == "" || !n.canRefresh(w.spec, t.GetSpec())):
		return true
	case t.GetStatus().GetState().Ended() || slices.Equal(w.spec.GetConstraints(), t.GetSpec().GetConstraints()):
		return false
	}
	return t.GetNodeId() == "" || n != nil && !w.meets(n)
}

// meets reports whether the node meets the service's constraints.
func (w *want) meets(n *host) bool {
	return !w.broken && !slices.ContainsFunc(w.constraints, func(c scheduler.Constraint) bool { return !c.Matches(n.Node) })
}

// slot holds the tasks of one replica of a service.
type slot struct {
	number  uint64
	current *api.Task   // the slot's task, which may have ended; nil if the slot is unused
	others  []*api.Task // further tasks with desired state running; pair sorts them out
	absent  []*api.Task // tasks whose node is down; they are in none of the other fields
	older   *api.Task   // a task that keeps running until current takes over
	fails   *api.Task   // a failed task that the update created, or a task whose pull has failed
	pulls   bool        // the update would replace current, but waits for the new image
	moves   string      // why current must leave its node; empty if it can stay
	to      string      // ID of the node to which a rebalance moves the slot, or empty
	changed bool        // current is outdated
	up      bool        // current is up to date, and runs or has done its work
	copies  int         // number of the service's tasks in lower slots on current's node
	past    []*api.Task // tasks that were told to stop

	// movingSince is when the handover to an outdated successor of current began, or 0. The next
	// successor inherits this time, so that changes of the service do not prolong a handover.
	movingSince int64
}

// service reconciles the slots of a service that are not settled. A rule that acts on a task which
// runs well, or that compares slots, needs a counterpart in memory_slots.go.
func (r *reconciler) service(s *api.Service, tasks []*api.Task) {
	settled := r.cluster.skipped[s.GetId()].settled
	w, replicas := r.want(s), int(s.Wanted())-settled.size
	var nodes []string // for a global service, the nodes that still need a task
	slots := r.cluster.slotsOf(tasks)
	defer clear(slots) // the next service reuses the buffer
	for i := range slots {
		r.setAside(w, &slots[i])
	}
	r.findStranded(w, slots)
	r.findVacancies(w, slots)
	r.judge(w, slots)
	for i := range slots {
		r.pair(w, &slots[i])
	}
	used, vacated := r.inUse(w, slots), 0
	away := 0 // for a global service, the slots whose node is down
	if s.GetSpec().GetMode().Global() {
		used, nodes = r.perNode(w, slots, used)
		replicas = len(used) + len(nodes)
		for i := range slots {
			if slots[i].vacated() {
				away++
			}
		}
	} else {
		used = r.scaleDown(w, used, replicas)
		used, vacated = r.reserve(w, slots, used, replicas-len(used))
	}
	w.limit(used, vacated)
	r.watchTrials(w, used)
	for _, x := range used {
		r.keep(w, x)
	}
	if s.GetRounds() != nil && len(used) == replicas {
		r.closeRound(w, used)
	}
	r.rebalance(w, used)
	r.roll(w, used, replicas, vacated)
	r.restartForIdentity(w, used, replicas+away)
	for _, x := range used {
		r.amend(w, x.current, r.nextImage(w, x))
		r.amend(w, x.older, nil)
		r.wantNotice(w, x.current)
	}
	r.noteAbsent(w, slots)
	free, number := slots, uint64(1) // fill the lowest free slots first
	for n := len(used) + vacated; n < replicas && w.begins(); n++ {
		number = settled.skip(number)
		for len(free) > 0 && (free[0].number < number || free[0].number == number && (free[0].current != nil || free[0].vacated())) {
			number = settled.skip(max(number, free[0].number+1))
			free = free[1:]
		}
		t := r.task(w, number)
		if len(nodes) > 0 {
			t.OnlyNode, nodes = nodes[0], nodes[1:]
		}
		r.starts = append(r.starts, Step{put(t)})
		if len(free) > 0 && free[0].number == number {
			free[0].current = t
		}
		number++
	}
	for i := range slots {
		r.tidy(w, &slots[i])
	}
}

// slotsOf groups the tasks of a service into slots, ordered by number. The result is valid until
// the next call.
func (c *cluster) slotsOf(tasks []*api.Task) []slot {
	bySlot := func(a, b *api.Task) int {
		if a.GetSlot() != b.GetSlot() {
			return cmp.Compare(a.GetSlot(), b.GetSlot())
		}
		return cmp.Compare(a.GetId(), b.GetId())
	}
	if !slices.IsSortedFunc(tasks, bySlot) {
		tasks = slices.Clone(tasks)
		slices.SortFunc(tasks, bySlot)
	}
	if cap(c.slots) < len(tasks) {
		c.slots = make([]slot, 0, len(tasks)+len(tasks)/8)
	}
	slots := c.slots[:0] // never reallocated, so pointers into it stay valid
	for _, t := range tasks {
		if len(slots) == 0 || slots[len(slots)-1].number != t.GetSlot() {
			slots = append(slots, slot{number: t.GetSlot()})
		}
		x := &slots[len(slots)-1]
		switch {
		case t.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN:
			x.past = append(x.past, t)
		case x.current == nil:
			x.current = t
		default:
			x.others = append(x.others, t)
		}
	}
	return slots
}

// inUse returns the slots that have a task, by number.
func (r *reconciler) inUse(w *want, slots []slot) []*slot {
	used := make([]*slot, 0, len(slots))
	for i := range slots {
		x := &slots[i]
		if x.current == nil {
			continue
		}
		used = append(used, x)
		n := r.cluster.host(x.current.GetNodeId())
		x.moves = cmp.Or(r.cluster.moves(w, x.current, n), r.cluster.crowded(x.current))
		x.changed = w.changed(x.current, n)
	}
	return used
}

const scaledDown = "the service was scaled down"

// scaleDown empties the surplus slots and returns the remaining ones, ordered by number.
func (r *reconciler) scaleDown(w *want, used []*slot, replicas int) []*slot {
	if len(used) <= replicas {
		return used
	}
	copies := make(map[string]int)
	for _, x := range used {
		if x.current.Holds() && x.moves == "" {
			x.copies = copies[x.current.GetNodeId()]
			copies[x.current.GetNodeId()]++
		}
	}
	slices.SortStableFunc(used, func(a, b *slot) int {
		return cmp.Or(cmp.Compare(a.class(), b.class()), cmp.Compare(a.copies, b.copies))
	})
	for _, x := range used[replicas:] {
		r.empty(w, x, scaledDown)
	}
	used = used[:replicas]
	slices.SortFunc(used, byNumber)
	return used
}

// empty ends the tasks of a slot without replacing them.
func (r *reconciler) empty(w *want, x *slot, why string) {
	r.dropBut(w, append(x.absent, x.current, x.older), nil, why)
	x.current, x.older, x.absent = nil, nil, nil
}

// class ranks the slot for scaleDown, which empties slots of higher classes first. The class is 0
// if the slot runs an up-to-date task, 1 if it runs an outdated task, 2 if its task is starting or
// takes no connections, and 3 if its task has ended or must move.
func (x *slot) class() int {
	switch {
	case x.current.GetStatus().GetState().Ended() || x.moves != "":
		return 3
	case !x.current.Serves():
		return 2
	case x.changed:
		return 1
	}
	return 0
}

// keep replaces the slot's task if the task has ended, must leave its node, or is outdated and not
// running.
func (r *reconciler) keep(w *want, x *slot) {
	old := x.current
	switch state := old.GetStatus().GetState(); {
	case x.changed && w.isTrial(old) && (state.Ended() || x.moves == ""):
		r.keepTrial(w, x)
	case state.Ended() && (!x.changed || w.paused && api.Finished(w.spec, old)):
		again, ok := restart(w.spec, old)
		if !ok {
			x.up = api.Finished(w.spec, old)
			return
		}
		again.after = w.hastened(again.after, old.GetMeta().GetUpdatedNs(), again.row)
		tries := r.needsTrial(w, x)
		fresh := r.replace(w, x, "")
		if tries {
			fresh.Spec, fresh.SpecVersion, w.trying = w.trial, w.service.GetSpecVersion(), true
			r.rolling[w.service.GetId()] = true
		}
		fresh.StartAfterNs, fresh.Restarts, fresh.Attempts, fresh.AttemptsSinceNs = again.after, again.row, again.attempts, again.since
		if again.row > 0 && w.failsRestart(old) {
			fresh.RestartsOn = old.GetRestartsOn()
		}
		next := "the next run"
		if again.row > 0 {
			next = fmt.Sprintf("restart %d", again.row)
		}
		fresh.Status.Message = fmt.Sprintf("waiting %v before %s", time.Duration(again.after-old.GetMeta().GetUpdatedNs()), next)
	case state.Ended(): // the task is outdated, so its successor starts without backoff
		if w.begins() {
			r.replace(w, x, "")
		}
	case x.moves != "":
		var fresh *api.Task
		if x.older == nil && r.mayLinger(w, old, r.cluster.host(old.GetNodeId())) {
			fresh = r.handOver(w, x)
		} else {
			fresh = r.replace(w, x, x.moves)
		}
		fresh.Restarts, fresh.Attempts, fresh.AttemptsSinceNs = old.GetRestarts(), old.GetAttempts(), old.GetAttemptsSinceNs()
	case x.changed && (state != api.TaskState_TASK_RUNNING || w.paused && r.late(w, old)):
		why := updated
		if w.paused {
			why = paused
		}
		r.replace(w, x, why)
	case r.waitsTooLong(w, old):
		r.endDelay(old)
	default:
		x.up = !x.changed && (x.rests() || old.Serves() && r.in.Now >= steadyAt(w.spec, old))
	}
}

// Status messages of the old and new tasks during an update.
const (
	updated     = "the service was updated"
	paused      = "the update was paused"
	waitForStop = "waiting for the previous task to stop"
)

// amend gives a task the current versions of the secrets and configs that its node replaces in
// place, and sets the image that its node should pull. t and next may be nil.
func (r *reconciler) amend(w *want, t *api.Task, next *api.NextImage) {
	spec := r.refreshed(w, t)
	if spec == t.GetSpec() && next == t.GetNextImage() {
		return
	}
	t = edit(t)
	t.Spec, t.NextImage = spec, next
	r.starts = append(r.starts, Step{put(t)})
}

// refreshed returns the spec that amend gives the task. That is the task's own spec if nothing
// changes.
func (r *reconciler) refreshed(w *want, t *api.Task) *api.TaskSpec {
	if len(t.GetSpec().GetSecrets())+len(t.GetSpec().GetConfigs()) == 0 || t.GetMeta() == nil || t.GetNodeId() == "" || t.GetStatus().GetState().Ended() {
		return t.GetSpec()
	}
	if !r.cluster.host(t.GetNodeId()).canRefresh(w.spec, t.GetSpec()) {
		return t.GetSpec()
	}
	if w.stale != t.GetSpec() || w.stale == nil {
		w.stale, w.fresh = t.GetSpec(), api.Refreshed(r.wanted(w, t.GetSpec()), t.GetSpec())
	}
	return w.fresh
}

// wanted returns the spec that names the versions of secrets and configs that a task should get.
// The argument has is the spec of that task. For an up-to-date task, this is the service's spec.
// For an outdated task, it is the task's own spec with the current versions of all files that are
// replaced in place.
func (r *reconciler) wanted(w *want, has *api.TaskSpec) *api.TaskSpec {
	if !api.Changed(w.spec, has) {
		return w.spec
	}
	if !slices.ContainsFunc(has.Files(), (*api.SecretReference).InPlace) {
		return has
	}
	has = api.Clone(has)
	for _, ref := range has.Files() {
		if s := r.cluster.secret(ref.GetSecretId()); ref.InPlace() && s != nil {
			ref.Version = s.GetCurrentVersion()
		}
	}
	return has
}

// replace ends the slot's task and puts a new one in its place, which it returns.
func (r *reconciler) replace(w *want, x *slot, why string) *api.Task {
	old, fresh := x.current, r.task(w, x.number)
	fresh.OnlyNode = old.GetOnlyNode()
	if w.hasPulled(old) {
		fresh.PulledOn = old.GetNodeId()
	}
	if x.older != nil && r.cluster.moves(w, x.older, r.cluster.host(x.older.GetNodeId())) != "" {
		fresh.MovingSinceNs = movingSince(old)
	}
	if old.Holds() && r.cluster.lost(old) == "" && waitsFor(fresh, old) {
		fresh.Status.Message = waitForStop
	}
	r.ends = append(r.ends, Step{r.end(w, old, why), put(fresh)})
	if old.GetNodeId() != "" {
		x.past = append(x.past, old)
	}
	x.current, x.up, x.changed = fresh, false, false
	return fresh
}

// waitsFor reports whether the new task of a slot must wait until the old task has stopped. It must
// if their specs differ, if it restarts the old task, or if they belong to a container or a maker,
// whose program never runs twice at once. Any other task that only moves to another node starts at
// once.
func waitsFor(fresh, old *api.Task) bool {
	if fresh.GetOfRun() || fresh.GetSpec().GetMakes() != nil || fresh.GetRestartsOn() != "" {
		return true
	}
	is, was := fresh.GetSpec(), old.GetSpec()
	return api.Changed(is, was) || api.Behind(is, was) || !slices.Equal(is.GetConstraints(), was.GetConstraints())
}

// tidy cleans up the tasks of a slot that were told to stop. It orphans those whose node is lost,
// and deletes ended tasks beyond the history limit.
func (r *reconciler) tidy(w *want, x *slot) {
	if len(x.past) == 0 {
		return
	}
	var ended []*api.Task
	for _, t := range x.past {
		switch {
		case t.GetStatus().GetState().Ended():
			ended = append(ended, t)
		// Drop only the tasks that were already asked to stop. This pass asks the others to stop
		// first.
		case t.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN:
			r.drop(w, t, "")
		}
	}
	keep := warden.TaskHistoryPerSlot
	switch {
	case x.current == nil && !x.vacated():
		keep = 0
	case x.current.GetStatus().GetState().Ended():
		keep--
	}
	slices.SortFunc(ended, newest)
	for _, t := range ended[min(keep, len(ended)):] {
		// A task with a lower desired state is skipped, because this pass already changes it.
		if t.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN && !r.lingers(t) {
			r.deletes = append(r.deletes, Step{store.Delete(t)})
		}
	}
}

// drop disposes of a task that gets no replacement. It deletes an ended task. It ends any other
// task, unless the task is already stopping and cannot be orphaned.
func (r *reconciler) drop(w *want, t *api.Task, why string) {
	switch {
	case t.GetStatus().GetState().Ended():
		r.deletes = append(r.deletes, Step{store.Delete(t)})
	case t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN || t.GetNodeId() == "" || r.orphans(t):
		r.ends = append(r.ends, Step{r.end(w, t, why)})
	}
}

// end returns the operation that ends t. A task that was never placed is deleted. Any other task is
// told to stop, with the service's current grace period, and is orphaned if orphans says so. w is
// nil if the service was removed.
func (r *reconciler) end(w *want, t *api.Task, why string) *api.Operation {
	if t.GetNodeId() == "" {
		return store.Delete(t)
	}
	isOrphan := r.orphans(t)
	t = edit(t)
	t.DesiredState, t.NextImage = api.TaskState_TASK_SHUTDOWN, nil
	if t.GetStatus().GetState().Ended() {
		return put(t)
	}
	if w != nil && t.GetSpec().GetStopGraceNs() != w.spec.GetStopGraceNs() {
		t.Spec = api.Clone(t.GetSpec())
		t.Spec.StopGraceNs = w.spec.GetStopGraceNs()
	}
	t.Status.Message = why
	if isOrphan {
		t.Status.State, t.Status.Message, t.Status.TimeNs = api.TaskState_TASK_ORPHANED, r.cluster.lost(t), r.in.Now
	}
	return put(t)
}

// orphans reports whether the task is orphaned when it has to end. It is if its node is down or
// removed, and no exclusive service needs proof of its end.
func (r *reconciler) orphans(t *api.Task) bool { return r.cluster.lost(t) != "" && !r.mayStillWrite(t) }

// task returns a new task of the service. The tasks of a service share their spec.
func (r *reconciler) task(w *want, slot uint64) *api.Task {
	return &api.Task{
		Id: r.in.NewID(), ServiceId: w.service.GetId(), ServiceName: w.service.GetSpec().GetName(), Slot: slot,
		DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_PENDING, TimeNs: r.in.Now},
		Spec: w.spec, SpecVersion: w.version, OfRun: w.service.GetSpec().GetRun() != nil,
	}
}

// edit returns a copy of t that has its own status, but shares the spec and the meta with t. The
// copy keeps unknown fields from newer releases, because the store refuses a task that has lost
// them.
func edit(t *api.Task) *api.Task {
	s := t.GetStatus()
	out := &api.Task{
		Id: t.GetId(), Meta: t.GetMeta(), ServiceId: t.GetServiceId(), ServiceName: t.GetServiceName(), Slot: t.GetSlot(), NodeId: t.GetNodeId(),
		DesiredState: t.GetDesiredState(), Spec: t.GetSpec(), SpecVersion: t.GetSpecVersion(), StartAfterNs: t.GetStartAfterNs(), Restarts: t.GetRestarts(), RunningNs: t.GetRunningNs(),
		OnlyNode: t.GetOnlyNode(), Attempts: t.GetAttempts(), AttemptsSinceNs: t.GetAttemptsSinceNs(), MovingSinceNs: t.GetMovingSinceNs(),
		Address: t.GetAddress(), Refreshes: t.GetRefreshes(), Login: t.GetLogin(), States: t.GetStates(), Node: t.GetNode(),
		ExpectedVolumes: t.GetExpectedVolumes(), IdentityStart: t.GetIdentityStart(), RestartsOn: t.GetRestartsOn(),
		AwaitClient: t.GetAwaitClient(), OfRun: t.GetOfRun(), AbsentSinceNs: t.GetAbsentSinceNs(), Bypassed: t.GetBypassed(),
		NextImage: t.GetNextImage(), PulledOn: t.GetPulledOn(),
		Status: &api.TaskStatus{State: s.GetState(), Message: s.GetMessage(), Error: s.GetError(), ExitCode: s.GetExitCode(),
			TimeNs: s.GetTimeNs(), ReasonClass: s.GetReasonClass(), Ready: s.GetReady(), Refreshes: s.GetRefreshes(),
			Health: s.GetHealth(), Silent: s.GetSilent(), Exposed: s.GetExposed(), MissingVolume: s.GetMissingVolume(),
			OutOfMemory: s.GetOutOfMemory(), SilentServers: s.GetSilentServers(), ImageCommand: s.GetImageCommand(),
			Reloading: s.GetReloading(), LeaseEnded: s.GetLeaseEnded(), Pull: s.GetPull(), Ipv6: s.GetIpv6()},
	}
	out.ProtoReflect().SetUnknown(t.ProtoReflect().GetUnknown())
	out.Status.ProtoReflect().SetUnknown(s.ProtoReflect().GetUnknown())
	return out
}

func put(t *api.Task) *api.Operation { return store.Put(t, t.GetMeta().GetVersion()) }

func byNumber(a, b *slot) int { return cmp.Compare(a.number, b.number) }

func newest(a, b *api.Task) int {
	return cmp.Or(cmp.Compare(b.GetMeta().GetCreatedNs(), a.GetMeta().GetCreatedNs()), cmp.Compare(b.GetRestarts(), a.GetRestarts()), cmp.Compare(a.GetId(), b.GetId()))
}

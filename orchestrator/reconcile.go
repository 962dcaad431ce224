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

// Input is one view of the cluster. Messages are not changed.
type Input struct {
	Services  []*api.Service // sorted by ID
	Tasks     []*api.Task    // sorted by ID; those of a service that is not in Services are a removed service's
	Nodes     []*api.Node    // without evicted ones
	Secrets   []*api.Secret  // and configs
	Zones     []*api.Zone
	Volumes   []*api.Volume
	Opens     func(networkID, zone string) bool          // whether tasks of the zone may be in the network; nil: in all
	Versions  func(secretID string, version uint64) bool // whether the secret has it; nil: it has all
	Addresses func(nodeID string) int                    // how many tasks of the node can have an address; nil: all can
	Liveness  func(nodeID string) api.Liveness
	Strategy  api.PlacementStrategy // of services that choose none
	Now       int64                 // command time, Unix nanoseconds
	NewID     func() string         // for new tasks

	ApplyVersion uint32 // of the rules in force
}

// Read takes an input from a view, at the given time or that of the last command, whichever is later.
func Read(v *store.View, liveness func(nodeID string) api.Liveness, now time.Time) Input {
	in := Input{
		Services: v.Services(), Tasks: v.Tasks(), Secrets: append(v.Secrets(), v.Configs()...), Versions: versions(v), Zones: v.Zones(), Volumes: v.Volumes(), Opens: opens(v), Liveness: liveness,
		Now: max(now.UnixNano(), v.Time()), NewID: warden.NewID, ApplyVersion: v.ApplyVersion(),
	}
	in.Addresses, in.Strategy = addresses(v), v.Cluster().GetPlacementStrategy()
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

// addresses returns what says how many tasks of a node can have an address; nil while the pools have more.
func addresses(v *store.View) func(nodeID string) int {
	if v.PoolsUsedUp() {
		return v.AddressesOf
	}
	return nil
}

func opens(v *store.View) func(networkID, zone string) bool {
	return func(id, zone string) bool { return slices.Contains(v.Network(id).GetZones(), zone) }
}

// Step is operations that belong into one command: none of them without the others.
type Step []*api.Operation

// Reconcile returns what to change so that each service has as many tasks as it wants, each what and where it should be; and when
// there is more to do if nothing changes before, in command time, 0 where there is not:
//
//   - A slot without a task gets one. Slots too many lose theirs: those that do not run first, then those whose task is older than
//     the service, then those on the nodes with most tasks of the service.
//   - A task that ended by itself is replaced as the service's restart condition of now says: after the service's delay
//     (RestartDelayMin where it has none) where it did its work (worked), else after a back-off that doubles from that with each
//     end in a row, to RestartDelayMax; a task that ran for longer than that starts the row anew. After restart_attempts_max in a row
//     the slot stays as it is. One that its node stopped at the offline limit is always replaced.
//   - A task whose node is removed or down is orphaned; one whose node is drained, in another zone or on its way there, without a constraint,
//     in a zone that one of its secrets may not enter, or has another task with a port that both take is told to stop. Either is replaced at once, whatever the condition.
//     With the order start-first, a task in a planned move stays until its successor takes
//     connections, see mayLinger.
//   - A task that is not what the service wants (changed) is replaced: at once where it does not run, else slot after slot, see roll.
//     New ones that fail pause that or have the service rolled back, see judge. While it is paused, the service wants what worked before, and what runs stays.
//     With the order start-first, the old task of a slot stays until the new one takes connections, see pair.
//   - Of secrets and configs that a node replaces in place, each task gets the current version, also one that waits to be replaced.
//   - Of ended tasks the newest TaskHistoryPerSlot stay, none of a slot or service that is gone.
//
// Steps that take something from a node come first. What it returns, applied, leaves nothing more to do now but to delete what was
// orphaned. Times are counted from command times in the records, and how far a roll-out is from the tasks, so a new leader continues
// where the old one was. Pure but for NewID.
func Reconcile(in Input) (steps []Step, next int64) {
	r := reconcile(in, newCluster(in))
	for _, at := range r.wakes {
		if next == 0 || at < next {
			next = at
		}
	}
	return r.steps(), next
}

// reconcile is Reconcile for the services of the input; of nodes and secrets it asks the cluster.
func reconcile(in Input, c *cluster) *reconciler {
	r := &reconciler{in: in, cluster: c, wakes: make(map[string]int64), rolling: make(map[string]bool), global: make(map[string]bool), short: make(map[string]bool)}
	tasks := byService(in.Tasks)
	for _, s := range in.Services {
		r.service(s, tasks[s.GetId()])
		delete(tasks, s.GetId())
	}
	if len(tasks) > 0 {
		for _, t := range in.Tasks {
			if _, gone := tasks[t.GetServiceId()]; gone {
				r.drop(nil, t, "the service was removed")
			}
		}
	}
	return r
}

// byService returns the tasks of each service. Where those of one follow each other, nothing is copied.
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
	ends    []Step // with their replacements
	starts  []Step
	deletes []Step
	wakes   map[string]int64 // by service ID: when there is more to do
	rolling map[string]bool  // service IDs: older tasks run still, so that each new one that comes to run matters
	global  map[string]bool  // service IDs: each node matters
	short   map[string]bool  // service IDs: an update has tasks without a node, so each change of the cluster matters
}

func (r *reconciler) steps() []Step { return slices.Concat(r.ends, r.starts, r.deletes) }

// wake has the service looked at again at the time.
func (r *reconciler) wake(s *api.Service, at int64) {
	if old := r.wakes[s.GetId()]; old == 0 || at < old {
		r.wakes[s.GetId()] = at
	}
}

// want is what a service wants of its tasks now.
type want struct {
	service     *api.Service
	policy      *api.UpdatePolicy
	paused      bool          // its update is: spec is the previous one, where that can be had
	spec        *api.TaskSpec // references to secrets resolved
	version     uint64        // of the spec
	constraints []scheduler.Constraint
	broken      bool // a constraint does not parse: no node will do

	free int // how many tasks may begin still; -1: any number

	vacant    map[string]bool // IDs of the tasks whose slots are vacancies, see findVacancies
	blameless map[string]bool // IDs of waiting tasks that the update does not count as failed

	last    *api.TaskSpec // the spec that was compared last: tasks share them
	changes bool          // and what came of it
	behind  bool          // it has another version of a secret or config

	stale, fresh *api.TaskSpec // the spec that was refreshed last, and what came of it
}

func (r *reconciler) want(s *api.Service) *want {
	w := &want{service: s, policy: s.Policy()}
	if s.GetSpec().GetMode().Job() { // it begins anew
		w.policy = &api.UpdatePolicy{}
	}
	if state := s.GetUpdateStatus().GetState(); state.Paused() {
		w.paused = true
		if spec := r.cluster.previous(s); spec != nil && state == api.UpdateState_UPDATE_PAUSED && !s.GetUpdateStatus().GetRebalances() {
			w.ask(spec, s.GetPrevious().GetSpecVersion())
			return w
		}
	}
	w.ask(api.Resolve(s.GetSpec().GetTask(), func(id string) uint64 { return r.cluster.secret(id).GetCurrentVersion() }), s.GetSpecVersion())
	return w
}

// ask sets what the service's tasks are to run.
func (w *want) ask(spec *api.TaskSpec, version uint64) {
	w.spec, w.version, w.constraints, w.broken, w.last = spec, version, nil, false, nil
	for _, text := range spec.GetConstraints() {
		c, err := scheduler.ParseConstraint(text)
		w.broken = w.broken || err != nil
		w.constraints = append(w.constraints, c)
	}
}

// changed reports whether the task must be replaced to become what the service wants: its spec says something else (api.Changed),
// or its node does not meet the service's constraints. Where secrets cannot be replaced in place, since the node does not know how or there is none yet, their
// versions count, too. A task without a node takes any other constraints; one that has ended none.
func (w *want) changed(t *api.Task, n *host) bool {
	if w.last != t.GetSpec() || w.last == nil {
		w.last, w.changes, w.behind = t.GetSpec(), api.Changed(w.spec, t.GetSpec()), api.Behind(w.spec, t.GetSpec())
	}
	switch {
	case w.changes, w.behind && (t.GetNodeId() == "" || n != nil && !n.refreshes()):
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

// slot is one place of a service.
type slot struct {
	number  uint64
	current *api.Task   // the one that is wanted, ended or not; nil: the slot is not in use
	others  []*api.Task // that are to run as well, until pair has decided
	older   *api.Task   // it runs until current takes its place
	fails   *api.Task   // one that the update has made and that failed
	moves   string      // why current can't stay where it is; empty: it can
	to      string      // the ID of the node that should have current in place of its own; empty: it is where it should be
	changed bool        // current is not what the service wants
	up      bool        // current is, and runs or has done its work
	copies  int         // tasks of the service on current's node in lower slots
	past    []*api.Task // told to stop

	// movingSince is when the handover to an outdated successor of current began, or 0. The next
	// successor inherits this time, so that changes of the service do not prolong a handover.
	movingSince int64
}

func (r *reconciler) service(s *api.Service, tasks []*api.Task) {
	w, replicas := r.want(s), int(s.Wanted())
	var nodes []string // that have yet to get a task for them
	slots := r.cluster.slotsOf(tasks)
	defer clear(slots) // the next service gets their memory
	r.findVacancies(w, slots)
	r.judge(w, slots)
	for i := range slots {
		r.pair(w, &slots[i])
	}
	used := r.inUse(w, slots)
	if s.GetSpec().GetMode().Global() {
		used, nodes = r.perNode(w, used)
		replicas = len(used) + len(nodes)
	} else {
		used = r.scaleDown(w, used, replicas)
	}
	w.limit(used)
	for _, x := range used {
		r.keep(w, x)
	}
	r.rebalance(w, used)
	r.roll(w, used, replicas)
	for _, x := range used {
		r.refresh(w, x.current)
		r.refresh(w, x.older)
	}
	free, number := slots, uint64(1) // the free slots with the lowest numbers
	for n := len(used); n < replicas && w.begins(); n++ {
		for len(free) > 0 && (free[0].number < number || free[0].number == number && free[0].current != nil) {
			number = free[0].number + 1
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

// slotsOf sorts the tasks of a service into their slots, by number. They are good until the next call.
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
	slots := c.slots[:0] // never grows: pointers into it stay good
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

// scaleDown empties the slots that are too many and returns the others, by number.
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
		r.empty(w, x, "the service was scaled down")
	}
	used = used[:replicas]
	slices.SortFunc(used, byNumber)
	return used
}

// empty ends the tasks of a slot, which gets no other.
func (r *reconciler) empty(w *want, x *slot, why string) {
	for _, t := range []*api.Task{x.current, x.older} {
		if t != nil {
			r.drop(w, t, why)
		}
	}
	x.current, x.older = nil, nil
}

// class is 0 for a slot that runs what the service wants, 1 for one that runs something older, 2 for one that is on its way or takes no
// connections, 3 for others.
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

// keep replaces the slot's task where it ended, can't stay, or does not run and is not what the service wants.
func (r *reconciler) keep(w *want, x *slot) {
	old := x.current
	switch state := old.GetStatus().GetState(); {
	case state.Ended() && (!x.changed || w.paused && api.Finished(w.spec, old)):
		again, ok := restart(w.spec, old)
		if !ok {
			x.up = api.Finished(w.spec, old)
			return
		}
		fresh := r.replace(w, x, "")
		fresh.StartAfterNs, fresh.Restarts, fresh.Attempts, fresh.AttemptsSinceNs = again.after, again.row, again.attempts, again.since
		next := "the next run"
		if again.row > 0 {
			next = fmt.Sprintf("restart %d", again.row)
		}
		fresh.Status.Message = fmt.Sprintf("waiting %v before %s", time.Duration(again.after-old.GetMeta().GetUpdatedNs()), next)
	case state.Ended(): // what comes now has not ended yet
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
	default:
		x.up = !x.changed && (rests(old) || old.Serves() && r.in.Now >= steadyAt(w.spec, old))
	}
}

// Why a task was told to stop, and why the next one waits, where the service was updated.
const (
	updated     = "the service was updated"
	paused      = "the update was paused"
	waitForStop = "waiting for the previous task to stop"
)

// refresh has a task get the current versions of what its node replaces in place.
func (r *reconciler) refresh(w *want, t *api.Task) {
	if len(t.GetSpec().GetSecrets())+len(t.GetSpec().GetConfigs()) == 0 || t.GetMeta() == nil || t.GetNodeId() == "" || t.GetStatus().GetState().Ended() {
		return
	}
	if n := r.cluster.host(t.GetNodeId()); n != nil && !n.refreshes() {
		return
	}
	if w.stale != t.GetSpec() || w.stale == nil {
		w.stale, w.fresh = t.GetSpec(), api.Refreshed(r.wanted(w, t.GetSpec()), t.GetSpec())
	}
	if w.fresh != t.GetSpec() {
		t = edit(t)
		t.Spec = w.fresh
		r.starts = append(r.starts, Step{put(t)})
	}
}

// wanted returns what a task with the spec is to have: what the service wants, and until it is replaced, what it has, with the current versions.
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

// waitsFor reports whether the new task of a slot starts only once the old one has stopped: where they are not the same. One that only
// moves starts at once.
func waitsFor(fresh, old *api.Task) bool {
	return api.Changed(fresh.GetSpec(), old.GetSpec()) || api.Behind(fresh.GetSpec(), old.GetSpec()) || !slices.Equal(fresh.GetSpec().GetConstraints(), old.GetSpec().GetConstraints())
}

// tidy sees to the tasks of a slot that were told to stop.
func (r *reconciler) tidy(w *want, x *slot) {
	if len(x.past) == 0 {
		return
	}
	var ended []*api.Task
	for _, t := range x.past {
		switch {
		case t.GetStatus().GetState().Ended():
			ended = append(ended, t)
		case t.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN: // else this round tells it to stop
			r.drop(w, t, "")
		}
	}
	keep := warden.TaskHistoryPerSlot
	switch {
	case x.current == nil:
		keep = 0
	case x.current.GetStatus().GetState().Ended():
		keep--
	}
	slices.SortFunc(ended, newest)
	for _, t := range ended[min(keep, len(ended)):] {
		if t.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN { // else this round changes it
			r.deletes = append(r.deletes, Step{store.Delete(t)})
		}
	}
}

// drop ends a task that gets no replacement, where it does not end by itself.
func (r *reconciler) drop(w *want, t *api.Task, why string) {
	switch {
	case t.GetStatus().GetState().Ended():
		r.deletes = append(r.deletes, Step{store.Delete(t)})
	case t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN || t.GetNodeId() == "" || r.cluster.lost(t) != "":
		r.ends = append(r.ends, Step{r.end(w, t, why)})
	}
}

// end returns the operation that ends t: never placed, it is deleted; else told to stop, in the time that the service gives now, and where
// nobody is left to do that, orphaned. w is nil where the service is gone.
func (r *reconciler) end(w *want, t *api.Task, why string) *api.Operation {
	if t.GetNodeId() == "" {
		return store.Delete(t)
	}
	t = edit(t)
	t.DesiredState = api.TaskState_TASK_SHUTDOWN
	if t.GetStatus().GetState().Ended() {
		return put(t)
	}
	if w != nil && t.GetSpec().GetStopGraceNs() != w.spec.GetStopGraceNs() {
		t.Spec = api.Clone(t.GetSpec())
		t.Spec.StopGraceNs = w.spec.GetStopGraceNs()
	}
	t.Status.Message = why
	if lost := r.cluster.lost(t); lost != "" {
		t.Status.State, t.Status.Message, t.Status.TimeNs = api.TaskState_TASK_ORPHANED, lost, r.in.Now
	}
	return put(t)
}

// task returns a new task of the service. The tasks of a service share their spec.
func (r *reconciler) task(w *want, slot uint64) *api.Task {
	return &api.Task{
		Id: r.in.NewID(), ServiceId: w.service.GetId(), ServiceName: w.service.GetSpec().GetName(), Slot: slot,
		DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_PENDING, TimeNs: r.in.Now},
		Spec: w.spec, SpecVersion: w.version,
	}
}

// edit returns a copy of t with a status of its own; the specification and the meta are shared. Fields of a newer version are kept: the
// apply refuses a task that has lost them.
func edit(t *api.Task) *api.Task {
	s := t.GetStatus()
	out := &api.Task{
		Id: t.GetId(), Meta: t.GetMeta(), ServiceId: t.GetServiceId(), ServiceName: t.GetServiceName(), Slot: t.GetSlot(), NodeId: t.GetNodeId(),
		DesiredState: t.GetDesiredState(), Spec: t.GetSpec(), SpecVersion: t.GetSpecVersion(), StartAfterNs: t.GetStartAfterNs(), Restarts: t.GetRestarts(), RunningNs: t.GetRunningNs(),
		OnlyNode: t.GetOnlyNode(), Attempts: t.GetAttempts(), AttemptsSinceNs: t.GetAttemptsSinceNs(), MovingSinceNs: t.GetMovingSinceNs(),
		Address: t.GetAddress(), Refreshes: t.GetRefreshes(), Login: t.GetLogin(), States: t.GetStates(),
		Status: &api.TaskStatus{State: s.GetState(), Message: s.GetMessage(), Error: s.GetError(), ExitCode: s.GetExitCode(), TimeNs: s.GetTimeNs(), ReasonClass: s.GetReasonClass(), Ready: s.GetReady(), Refreshes: s.GetRefreshes(), Health: s.GetHealth(), Silent: s.GetSilent()},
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

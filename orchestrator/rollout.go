package orchestrator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
	"warden/scheduler"
)

// The progress of an update is stored in the service's record (api.UpdateStatus). Each step follows
// from that status and from the tasks, so every leader makes the same decisions.

// judge looks for new tasks that have failed. If more slots have such a task than the update policy
// tolerates, judge pauses the update or rolls the service back. Tolerated failures do not block the
// update.
func (r *reconciler) judge(w *want, slots []slot) {
	status := w.service.GetUpdateStatus()
	// Jobs are exempt, because an earlier run of a job is not a version to go back to.
	if !status.GetState().Ongoing() || w.service.GetSpec().GetMode().Job() {
		return
	}
	failed, older, why := 0, false, (*api.Task)(nil)
	for i := range slots {
		x := &slots[i]
		older = older || x.current.GetStatus().GetState() == api.TaskState_TASK_RUNNING && w.changed(x.current, nil)
		if x.fails = r.failure(w, x); x.fails != nil {
			failed++
			if why == nil {
				why = x.fails
			}
		}
	}
	if w.tolerates(failed) {
		return
	}
	for i := range slots { // the failures are not tolerated, so their slots block the update
		slots[i].fails = nil
	}
	works := r.cluster.previous(w.service)
	if status.GetRebalances() { // the spec has worked before, so the new nodes are at fault
		works, older = nil, true
	}
	switch {
	case status.GetState() == api.UpdateState_UPDATE_ROLLING_BACK:
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_ROLLBACK_PAUSED, Message: r.whyFailed(why)})
		// The old versions have just failed too, so the next task may be a trial.
		w.retries, w.trial = r.cluster.retries(w.service, api.UpdateState_UPDATE_ROLLBACK_PAUSED)
	case w.service.BecomesExclusive() && !status.GetRebalances():
		const stays = "; new tasks keep this version, because the earlier version is not exclusive"
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_PAUSED, Message: r.whyFailed(why) + stays})
	case works == nil || !api.Changed(w.spec, works):
		// No old task needs protection, as in a new service. An update that has lost its way back
		// pauses all the same, because its failure would otherwise go unreported.
		if !older && !r.cluster.lostWayBack(w.service) {
			return
		}
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_PAUSED, Message: r.whyFailed(why)})
	case w.policy.GetFailureAction() == api.FailureAction_FAILURE_ACTION_ROLLBACK:
		w.ask(works, w.service.Fallback().GetSpecVersion())
		r.ends = append(r.ends, Step{{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: w.service.GetId(), Expect: w.service.GetMeta().GetVersion(), Message: r.whyFailed(why)}}}})
	default:
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_PAUSED, Message: r.whyFailed(why)})
		w.ask(works, w.service.Fallback().GetSpecVersion())
	}
	w.paused = true
}

// tolerates reports whether the update policy lets tasks be replaced although so many slots fail.
func (w *want) tolerates(failed int) bool {
	withinRatio := failed == 0 || float64(failed) <= w.policy.GetMaxFailureRatio()*float64(w.service.Wanted())
	return withinRatio || w.policy.GetFailureAction() == api.FailureAction_FAILURE_ACTION_CONTINUE
}

// failure returns a task of the slot that the update counts as failed, or nil.
func (r *reconciler) failure(w *want, x *slot) *api.Task {
	if r.pullFails(w, x.current) {
		return x.current
	}
	for _, tasks := range [][]*api.Task{{x.current}, x.others, x.past} {
		if i := slices.IndexFunc(tasks, func(t *api.Task) bool { return r.failsUpdate(w, t) }); i >= 0 {
			return tasks[i]
		}
	}
	return nil
}

// failsUpdate reports whether the update created the task and counts it as failed. t may be nil.
func (r *reconciler) failsUpdate(w *want, t *api.Task) bool {
	// A policy that does not look back acts on the first failure, before the task is replaced.
	return t != nil && (shouldRun(t) || looksBack(w.policy)) && t.GetMeta().GetCreatedNs() >= w.service.GetUpdateStatus().GetStartedNs() &&
		(r.failedSoon(w, t) || t.GetDesiredState() == api.TaskState_TASK_RUNNING && r.late(w, t)) && !w.changed(t, nil)
}

// looksBack reports whether an update also counts failed tasks that have already been replaced.
func looksBack(p *api.UpdatePolicy) bool {
	return p.GetMaxFailureRatio() > 0 || p.GetFailureAction() == api.FailureAction_FAILURE_ACTION_CONTINUE
}

// failedSoon reports whether the task ended by itself without doing its work, either within the
// update's monitor period or as the successor of a task that had also failed.
func (r *reconciler) failedSoon(w *want, t *api.Task) bool {
	switch t.GetStatus().GetState() {
	case api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED, api.TaskState_TASK_REJECTED:
		return (ran(t) < w.policy.Monitor() || t.GetRestarts() > 0) && !worked(w.spec, t) && !api.Finished(w.spec, t)
	}
	return false
}

// late reports whether the task still takes no connections after warden.UpdateDeadline, which is
// the longest that an update waits for a task. The deadline restarts when the task gets a node,
// because its slot may have been a vacancy before.
func (r *reconciler) late(w *want, t *api.Task) bool {
	if t.GetMeta() == nil || t.GetStatus().GetState().Ended() || t.Serves() || rests(t) || w.blameless[t.GetId()] || awaitsHold(t) {
		return false
	}
	at := max(t.GetMeta().GetCreatedNs(), t.GetStartAfterNs(), assignedAt(t)) + int64(warden.UpdateDeadline)
	return r.isDue(w, at)
}

// assignedAt returns when the task got its node. It returns 0 if the task has no node or its record
// lacks the time.
func assignedAt(t *api.Task) int64 {
	for _, s := range t.GetStates() {
		if s.GetState() == api.TaskState_TASK_ASSIGNED {
			return s.GetTimeNs()
		}
	}
	return 0
}

// pair sorts out a slot that has several tasks with desired state running. The task that best
// matches the service becomes x.current. With the order start-first, one outdated task that takes
// connections stays as x.older until the new task takes over (see takesOver). All other tasks are
// ended.
//
// linger handles a task that has to leave its node. If the node can keep the task after all, the
// task stays, and a successor that is not ready is stopped.
func (r *reconciler) pair(w *want, x *slot) {
	if len(x.others) == 0 {
		return
	}
	all := append([]*api.Task{x.current}, x.others...)
	outdated := func(t *api.Task) bool { return w.changed(t, r.cluster.host(t.GetNodeId())) || w.gives(t) }
	changed := func(t *api.Task) bool { return outdated(t) || r.restartNeed(w, t) != firstfiles.None }
	moves := func(t *api.Task) string { return r.cluster.moves(w, t, r.cluster.host(t.GetNodeId())) }
	leaves := func(t *api.Task) bool { return t.Serves() && moves(t) != "" && r.cluster.lost(t) == "" }
	works := func(t *api.Task) bool { return t.Serves() && moves(t) == "" && !changed(t) }
	slices.SortFunc(all, func(a, b *api.Task) int {
		return cmp.Or(compareBool(outdated(a), outdated(b)), compareBool(changed(a), changed(b)),
			compareBool(leaves(a), leaves(b)), compareBool(works(b), works(a)),
			compareBool(a.GetStatus().GetState().Ended(), b.GetStatus().GetState().Ended()), newest(a, b))
	})
	x.current, x.others = all[0], nil
	for _, t := range all[1:] {
		if newest(t, x.current) < 0 {
			x.movingSince = movingSince(t)
		}
		if why := moves(t); why != "" {
			r.linger(w, x, t, why)
			continue
		}
		mayStay := changed(t) && t.Serves() && r.restartNeed(w, t) < firstfiles.Unsafe
		if x.older == nil && mayStay && w.startsFirst() && !r.takesOver(w, x.current) {
			x.older = t
			continue
		}
		why := updated
		switch {
		case t.GetStatus().GetState().Ended():
			r.ends = append(r.ends, Step{r.end(w, t, "")})
			continue
		case !changed(t):
			why = "the slot has another task"
		case !outdated(t):
			why = restartedForIdentity
		case w.paused:
			why = paused
		}
		r.drop(w, t, why)
	}
}

// startsFirst reports whether an update starts the new task of a slot before the old one stops. It
// never does for a service that keeps volumes, because the two tasks would share the slot's volume.
func (w *want) startsFirst() bool {
	return w.policy.GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST && !w.spec.KeepsVolumes()
}

// beside returns how many of n new tasks may start before their predecessors stop. With the order
// start-first that is normally all of them, and otherwise none. If the service limits its tasks per
// node, only the new tasks that fit next to the old ones count, because the others would wait
// forever.
func (r *reconciler) beside(w *want, used []*slot, n int) int {
	limit := w.service.GetSpec().GetPlacement().GetReplicasMaxPerNode()
	if n == 0 || !w.startsFirst() {
		return 0
	}
	if limit == 0 {
		return n
	}
	nodes, tasks := r.cluster.others(w)
	waits := 0               // tasks without a node get the free places before the new ones do
	for _, x := range used { // past tasks are left out, because they are about to make room
		if waiting(x.current) && x.current.GetOnlyNode() == "" {
			waits++
		}
		for _, t := range []*api.Task{x.current, x.older} {
			if t != nil && t.Holds() {
				tasks = append(tasks, t)
			}
		}
	}
	g := r.cluster.wanted(w).Group
	g.TaskIDs = make([]string, waits+n)
	_, unplaced := scheduler.Place(r.cluster.list(nodes, tasks, nil, len(g.Ports) > 0, volumes{}), []scheduler.Group{g})
	if len(unplaced) > 0 && unplaced[0].Reason.Class == scheduler.ClassMaxPerNode {
		return max(0, n-len(unplaced))
	}
	return n
}

// takesOver reports whether t is ready to replace the older task of its slot. t must take
// connections or have finished its work. Until the update is steady, a task that takes connections
// must also have run for the monitor period.
func (r *reconciler) takesOver(w *want, t *api.Task) bool {
	if !t.Serves() {
		return api.Finished(w.spec, t)
	}
	if status := w.service.GetUpdateStatus(); status == nil || status.GetSteady() {
		return true
	}
	return r.isDue(w, w.monitoredUntil(t))
}

// monitoredUntil returns the time at which a running task completes the update's monitor period.
func (w *want) monitoredUntil(t *api.Task) int64 {
	return cmp.Or(t.GetRunningNs(), t.GetMeta().GetUpdatedNs()) + int64(w.policy.Monitor())
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// whyFailed says how the task failed, and why.
func (r *reconciler) whyFailed(t *api.Task) string {
	if t.GetNextImage() != nil {
		return whyPullFailed(t)
	}
	s, how := t.GetStatus(), "failed before it ran"
	switch age := time.Duration(r.in.Now - t.GetMeta().GetCreatedNs()).Truncate(time.Second); {
	case s.GetState() == api.TaskState_TASK_RUNNING:
		how = fmt.Sprintf("takes no connections after %v", age)
	case !s.GetState().Ended():
		how = fmt.Sprintf("is still %s after %v", s.GetState().Word(), age)
	case t.GetRunningNs() != 0:
		how = fmt.Sprintf("ended after %v", ran(t).Truncate(100*time.Millisecond))
	}
	why := cmp.Or(s.GetError(), s.GetMessage())
	if s.GetState() == api.TaskState_TASK_COMPLETE || s.GetError() == "" && s.GetExitCode() != 0 {
		why = fmt.Sprintf("exit code %d", s.GetExitCode())
	}
	return fmt.Sprintf("%s.%d %s: %s", t.GetServiceName(), t.GetSlot(), how, cmp.Or(why, "no reason given"))
}

// previous is like fallback, but returns nil if one of the spec's secrets, configs or networks is
// unavailable.
func (c *cluster) previous(s *api.Service) *api.TaskSpec {
	spec := c.fallback(s)
	removed := func(ref *api.SecretReference) bool {
		return c.exists != nil && !c.exists(ref.GetSecretId(), ref.GetVersion())
	}
	if spec == nil || c.closed(spec) != nil || slices.ContainsFunc(spec.Files(), removed) {
		return nil
	}
	return spec
}

// fallback returns the last task spec of the service that worked, with the versions of secrets and
// configs that it had then. It returns nil if there is no such spec, or if that spec would end the
// service's exclusivity. Files that are replaced in place get their current version, because they
// are not part of an update.
func (c *cluster) fallback(s *api.Service) *api.TaskSpec {
	p := s.Fallback()
	refs := p.GetSpec().GetTask().Files()
	if p == nil || s.BecomesExclusive() || len(refs) != len(p.GetSecretVersions()) {
		return nil
	}
	if len(refs) == 0 {
		return p.GetSpec().GetTask()
	}
	spec := api.Clone(p.GetSpec().GetTask())
	for i, ref := range spec.Files() {
		if ref.GetVersion() == 0 && ref.InPlace() {
			ref.Version = c.secret(ref.GetSecretId()).GetCurrentVersion()
		} else {
			ref.Version = p.GetSecretVersions()[i]
		}
	}
	return spec
}

// roll replaces the running tasks that are outdated, starting with the lowest slots. Unless the
// order is start-first, each old task is told to stop first, and Schedule places its successor once
// it has stopped. The tasks of one batch stop only when all their nodes have the new image.
//
// roll replaces tasks only while fewer slots are down than the update's parallelism allows, so that
// a broken version cannot take down more slots. Vacancies do not count (see findVacancies). A new
// task that takes no connections counts as down. Outdated tasks that take no connections are
// replaced first, so that an update does not end the last task that takes connections.
//
// roll also waits until the first new tasks have run for the monitor period, and for the update's
// delay after the latest new task came up. With parallelism 0, it replaces all tasks at once. A
// paused update replaces none. roll pauses the update if the zone forbids the new spec. A task that
// keeps a new exclusive task from its folder is replaced out of turn (see blockers).
//
// vacated is the number of slots whose tasks the brake holds. They count as down, unless the update
// replaces a value of a secret. The old value may be stolen or about to expire, and the next round
// waits until no task has it.
func (r *reconciler) roll(w *want, used []*slot, replicas, vacated int) {
	if w.paused {
		return
	}
	down, last, next := replicas-len(used), int64(0), int64(0)
	var older, idle []*slot
	var p progress
	beside, stalled := false, false
	for _, x := range used {
		if x.older != nil {
			r.rolling[w.service.GetId()] = true
		}
		beside = beside || x.older != nil && x.fails == nil
		// The old task stays after a failed pull.
		stalled = stalled || x.fails.GetNextImage() != nil
		if x.fails != nil && !x.up || w.vacant[x.current.GetId()] {
			continue
		}
		running := x.current.GetStatus().GetState() == api.TaskState_TASK_RUNNING
		switch {
		case !x.changed || !running:
		case w.stranded[x.current.GetId()],
			r.cluster.awaitsNetwork(w, x.current) && !w.hasOlderSecret(x): // a secret cannot wait
			stalled = true
			continue
		case x.current.Serves():
			older = append(older, x)
			continue
		default:
			idle = append(idle, x)
			continue
		}
		p.add(x, r.in.Now, w)
		if x.up {
			last = max(last, x.current.GetMeta().GetUpdatedNs())
			continue
		}
		down++
		if at := steadyAt(w.spec, x.current); x.current.Serves() && (next == 0 || at < next) {
			next = at
		}
	}
	older = append(idle, older...)
	p.older, p.open = beside || stalled || len(older) > 0, p.open || replicas > len(used)
	steady := r.progress(w, &p)
	if len(older) == 0 {
		return
	}
	// If the zone forbids the spec, no new task would find a node, so the running tasks stay.
	if why := r.cluster.forbidden(w.service.GetSpec().GetName(), w.spec); why != "" {
		switch w.service.GetUpdateStatus().GetState() {
		case api.UpdateState_UPDATE_UPDATING:
			r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_PAUSED, Message: why})
		case api.UpdateState_UPDATE_ROLLING_BACK:
			r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_ROLLBACK_PAUSED, Message: why})
		}
		return
	}
	room, policy := int(w.policy.AtOnce()), w.policy
	if room == 0 {
		room, last = len(older), 0
	} else {
		if vacated > 0 && slices.ContainsFunc(older, w.hasOlderSecret) {
			down -= vacated
		}
		room = max(0, room-down)
		if !steady && p.young > 0 {
			r.wake(w.service, p.young)
			room = 0
		}
	}
	if at := last + policy.GetDelayNs(); last > 0 && at > r.in.Now {
		r.wake(w.service, at)
		room = 0
	} else if room == 0 && next > r.in.Now {
		r.wake(w.service, next)
	}
	if blockers := w.blockers(used, older); len(blockers) > 0 {
		for _, x := range blockers {
			r.replace(w, x, updated)
		}
		r.rolling[w.service.GetId()] = true
		return
	}
	r.replaceBatch(w, used, older[:min(room, len(older))])
	r.rolling[w.service.GetId()] = r.rolling[w.service.GetId()] || room < len(older) || w.startsFirst()
	if room >= len(older) && w.service.GetUpdateStatus().GetState().Ongoing() {
		// Check again after the monitor period, as progress does.
		r.wake(w.service, r.in.Now+int64(w.policy.Monitor()))
	}
}

// replaceBatch gives each slot of the batch a new task. While a node still has to pull the new
// image, it replaces only the tasks that cannot wait.
func (r *reconciler) replaceBatch(w *want, used, batch []*slot) {
	startsBeside := make([]bool, len(batch))
	room, waits := r.beside(w, used, len(batch)), false
	for i, x := range batch {
		if room > 0 && x.current.Serves() {
			room--
			startsBeside[i] = true
			continue
		}
		x.pulls = r.needsPull(w, x.current)
		waits = waits || (x.pulls && !w.hasPulled(x.current))
	}
	for i, x := range batch {
		switch {
		case waits && r.mayWait(w, x.current):
			continue
		case startsBeside[i]:
			r.startBeside(w, x, updated)
		case x.to != "":
			r.replace(w, x, "another node should have it")
		default:
			r.replace(w, x, updated)
		}
		x.pulls = false
		x.settle(r.in.Now)
	}
}

// startBeside gives the slot a new task, and keeps its current task as x.older. The current task
// must take connections. An older task that is left over from an earlier change stops for the given
// reason.
func (r *reconciler) startBeside(w *want, x *slot, why string) {
	if x.older != nil {
		r.drop(w, x.older, why)
	}
	x.older, x.current = x.current, r.task(w, x.number)
	x.current.OnlyNode = x.older.GetOnlyNode()
	r.starts = append(r.starts, Step{put(x.current)})
}

// hasOlderSecret reports whether the slot's task has an older version of a secret than a new task
// would get.
func (w *want) hasOlderSecret(x *slot) bool {
	return slices.ContainsFunc(x.current.GetSpec().GetSecrets(), func(has *api.SecretReference) bool {
		return slices.ContainsFunc(w.spec.GetSecrets(), func(r *api.SecretReference) bool {
			return r.GetSecretId() == has.GetSecretId() && r.GetTarget() == has.GetTarget() && r.GetVersion() > has.GetVersion()
		})
	})
}

// forbidden returns why the spec's zone accepts no new tasks of the service, or "" if it does.
func (c *cluster) forbidden(service string, spec *api.TaskSpec) string {
	zone := c.zone(spec.GetZone())
	if api.RefusesHostNetwork(c.version, zone, service, spec) {
		return "zone " + zone.GetName() + " forbids the host network"
	}
	return c.offPolicy(zone, service, spec)
}

// offPolicy returns which part of the spec the zone's task policy forbids, followed by a hint. It
// returns "" if the policy allows the spec.
func (c *cluster) offPolicy(zone *api.Zone, service string, spec *api.TaskSpec) string {
	if err := zone.GetTaskPolicy().CheckFor(service, c.version, spec, nil); err != nil {
		return err.Error() + ": " + warden.HintOf(err)
	}
	return ""
}

// progress summarises the state of a service's up-to-date tasks.
type progress struct {
	ran   bool  // a task has run for the monitor period, or has done its work
	young int64 // when the youngest running task completes the monitor period; 0 if all have
	open  bool  // a task is still starting, or has yet to be created
	waits int64 // until when the update waits for tasks that have not started; 0 if it does not
	older bool  // outdated tasks remain to be replaced
}

func (p *progress) add(x *slot, now int64, w *want) {
	t, monitor := x.current, w.policy.Monitor()
	// A task from before a rebalance proves nothing about the nodes that other tasks move to.
	proves := !w.stays(t)
	switch state := t.GetStatus().GetState(); {
	case state == api.TaskState_TASK_RUNNING && !t.Serves():
		p.open = true
	case state == api.TaskState_TASK_RUNNING:
		if at := w.monitoredUntil(t); at > now {
			p.young = max(p.young, at)
		} else {
			p.ran = p.ran || proves
		}
	case x.up:
		p.ran = p.ran || proves
	// The update stops waiting for a task that finds no node within the monitor period. A task
	// without a reason class has not looked for a node yet, because its predecessor was stopping.
	case !state.Ended():
		p.open = p.open || t.GetMeta() == nil || !waiting(t) || t.GetStatus().GetReasonClass() == "" || t.GetStartAfterNs() > 0 || slices.ContainsFunc(x.past, (*api.Task).Holds)
		if at := t.GetMeta().GetCreatedNs() + int64(monitor); at > now {
			p.waits = max(p.waits, at)
		}
	}
}

// progress records any change of the update's state in the service's record. It reports whether the
// new version is steady, that is, known to work.
func (r *reconciler) progress(w *want, p *progress) (steady bool) {
	status := w.service.GetUpdateStatus()
	if status == nil {
		return p.ran
	}
	steady = status.GetSteady() || p.ran && p.young == 0
	if !status.GetState().Ongoing() {
		return steady
	}
	if !p.older && !p.open && p.young == 0 && p.waits == 0 {
		ended := api.UpdateState_UPDATE_COMPLETED
		if status.GetState() == api.UpdateState_UPDATE_ROLLING_BACK {
			ended = api.UpdateState_UPDATE_ROLLED_BACK
		}
		r.advance(w, &api.AdvanceUpdate{State: ended, Steady: steady})
		return steady
	}
	if steady != status.GetSteady() {
		r.advance(w, &api.AdvanceUpdate{State: status.GetState(), Steady: true})
	}
	for _, at := range []int64{p.young, p.waits} {
		if at > 0 {
			r.wake(w.service, at)
		}
	}
	if !p.older {
		// Check again after the monitor period, so that a task that starts until then is noticed in
		// time.
		r.wake(w.service, r.in.Now+int64(w.policy.Monitor()))
	}
	return steady
}

// advance adds a step that changes the state of the update.
func (r *reconciler) advance(w *want, a *api.AdvanceUpdate) {
	a.ServiceId, a.Index = w.service.GetId(), w.service.GetUpdateStatus().GetIndex()
	if a.State.Paused() {
		a.Retries, _ = r.cluster.retries(w.service, a.State)
	}
	r.ends = append(r.ends, Step{{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: a}}})
}

// steadyAt returns the time from which a running task counts as up. A task that replaces failed
// tasks must first run for twice the backoff that it waited, so that a crash loop blocks the
// rollout.
func steadyAt(spec *api.TaskSpec, t *api.Task) int64 {
	if t.GetRestarts() == 0 {
		return t.GetMeta().GetUpdatedNs()
	}
	return t.GetMeta().GetUpdatedNs() + int64(min(warden.RestartDelayMax, backOff(time.Duration(spec.GetRestartDelayNs()), t.GetRestarts())))
}

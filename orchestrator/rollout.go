package orchestrator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// How far an update is stands in the service's record (api.UpdateStatus), and each step follows from that and from the tasks: another leader
// decides the same. A cluster of apply version 1 has no such status: there nothing pauses, and what crashes holds a roll-out up.

// judge looks for new tasks that failed. Where more slots have one than the policy of the update bears, it pauses the update or has the service rolled
// back. Those that the policy bears hold nothing up.
func (r *reconciler) judge(w *want, slots []slot) {
	status := w.service.GetUpdateStatus()
	if !status.GetState().Ongoing() || w.service.GetSpec().GetMode().Job() { // what a job did before is no version to go back to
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
	if failed == 0 || float64(failed) <= w.policy.GetMaxFailureRatio()*float64(w.service.Wanted()) || w.policy.GetFailureAction() == api.FailureAction_FAILURE_ACTION_CONTINUE {
		return
	}
	for i := range slots { // what is not borne holds the update up
		slots[i].fails = nil
	}
	works := r.cluster.previous(w.service)
	if status.GetRebalances() { // the version has worked: it is the nodes that don't suit
		works, older = nil, true
	}
	switch {
	case status.GetState() == api.UpdateState_UPDATE_ROLLING_BACK:
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_ROLLBACK_PAUSED, Message: r.whyFailed(why)})
	case works == nil || !api.Changed(w.spec, works):
		if !older { // there is nothing to save, as in a new service
			return
		}
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_PAUSED, Message: r.whyFailed(why)})
	case w.policy.GetFailureAction() == api.FailureAction_FAILURE_ACTION_ROLLBACK:
		w.ask(works, w.service.GetPrevious().GetSpecVersion())
		r.ends = append(r.ends, Step{{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: w.service.GetId(), Expect: w.service.GetMeta().GetVersion(), Message: r.whyFailed(why)}}}})
	default:
		r.advance(w, &api.AdvanceUpdate{State: api.UpdateState_UPDATE_PAUSED, Message: r.whyFailed(why)})
		w.ask(works, w.service.GetPrevious().GetSpecVersion())
	}
	w.paused = true
}

// failure returns a task of the slot that the update has made and that failed; nil where none did.
func (r *reconciler) failure(w *want, x *slot) *api.Task {
	since := w.service.GetUpdateStatus().GetStartedNs()
	bad := func(t *api.Task) bool {
		return t != nil && t.GetMeta().GetCreatedNs() >= since && (r.failedSoon(w, t) || t.GetDesiredState() == api.TaskState_TASK_RUNNING && r.late(w, t)) && !w.changed(t, nil)
	}
	if bad(x.current) {
		return x.current
	}
	rivals := x.others
	if looksBack(w.policy) { // else the first failure decides, while it is current
		rivals = slices.Concat(x.others, x.past)
	}
	if i := slices.IndexFunc(rivals, bad); i >= 0 {
		return rivals[i]
	}
	return nil
}

// looksBack reports whether an update also counts failed tasks that others have replaced.
func looksBack(p *api.UpdatePolicy) bool {
	return p.GetMaxFailureRatio() > 0 || p.GetFailureAction() == api.FailureAction_FAILURE_ACTION_CONTINUE
}

// failedSoon reports whether the task ended by itself before it counted as up, or not for the first time.
func (r *reconciler) failedSoon(w *want, t *api.Task) bool {
	switch t.GetStatus().GetState() {
	case api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED, api.TaskState_TASK_REJECTED:
		return (ran(t) < w.policy.Monitor() || t.GetRestarts() > 0) && !worked(w.spec, t) && !api.Finished(w.spec, t)
	}
	return false
}

// late reports whether the task takes no connections though it has had warden.UpdateDeadline for that. An update waits no longer for one.
// The deadline restarts when the task gets a node, because its slot may have been a vacancy before.
func (r *reconciler) late(w *want, t *api.Task) bool {
	if t.GetMeta() == nil || t.GetStatus().GetState().Ended() || t.Serves() || rests(t) || w.blameless[t.GetId()] {
		return false
	}
	at := max(t.GetMeta().GetCreatedNs(), t.GetStartAfterNs(), assignedAt(t)) + int64(warden.UpdateDeadline)
	if at > r.in.Now {
		r.wake(w.service, at)
		return false
	}
	return true
}

// assignedAt returns when the task got its node; 0 if it has none, or if its record does not say.
func assignedAt(t *api.Task) int64 {
	for _, s := range t.GetStates() {
		if s.GetState() == api.TaskState_TASK_ASSIGNED {
			return s.GetTimeNs()
		}
	}
	return 0
}

// pair decides about a slot with several tasks that are to run: the wanted one is current. One that runs and is older stays beside it where the update starts new
// tasks first: until the new one takes connections, and of the first ones until they have done so for as long as the update watches them.
// linger decides about a task that has to leave its node. If the node can keep the task after all,
// the task stays, and a successor that is not ready is stopped.
func (r *reconciler) pair(w *want, x *slot) {
	if len(x.others) == 0 {
		return
	}
	all := append([]*api.Task{x.current}, x.others...)
	changed := func(t *api.Task) bool { return w.changed(t, r.cluster.host(t.GetNodeId())) || w.gives(t) }
	moves := func(t *api.Task) string { return r.cluster.moves(w, t, r.cluster.host(t.GetNodeId())) }
	leaves := func(t *api.Task) bool { return t.Serves() && moves(t) != "" && r.cluster.lost(t) == "" }
	works := func(t *api.Task) bool { return t.Serves() && moves(t) == "" && !changed(t) }
	slices.SortFunc(all, func(a, b *api.Task) int {
		return cmp.Or(compareBool(changed(a), changed(b)), compareBool(leaves(a), leaves(b)), compareBool(works(b), works(a)),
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
		if x.older == nil && changed(t) && t.Serves() && w.startsFirst() && !r.takesOver(w, x.current) {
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
		case w.paused:
			why = paused
		}
		r.drop(w, t, why)
	}
}

// startsFirst reports whether an update starts the new task of a slot before the old one stops. Two tasks never share a volume of one slot.
func (w *want) startsFirst() bool {
	return w.policy.GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST && !w.spec.KeepsVolumes()
}

// beside returns how many of n new tasks start before the old ones stop: all, if that is the order of the update. Where the service has a maximum on each
// node, those that no node takes beside the old ones would wait for ever.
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
	for _, x := range used { // what was told to stop makes room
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
	_, unplaced := scheduler.Place(r.cluster.list(slices.Values(nodes), tasks, nil, len(g.Ports) > 0, volumes{}), []scheduler.Group{g})
	if len(unplaced) > 0 && unplaced[0].Reason.Class == scheduler.ClassMaxPerNode {
		return max(0, n-len(unplaced))
	}
	return n
}

// takesOver reports whether the task can replace the older one beside it.
func (r *reconciler) takesOver(w *want, t *api.Task) bool {
	if !t.Serves() {
		return api.Finished(w.spec, t)
	}
	if status := w.service.GetUpdateStatus(); status == nil || status.GetSteady() {
		return true
	}
	at := cmp.Or(t.GetRunningNs(), t.GetMeta().GetUpdatedNs()) + int64(w.policy.Monitor())
	if at > r.in.Now {
		r.wake(w.service, at)
		return false
	}
	return true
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
	how := "failed before it ran"
	switch {
	case !t.GetStatus().GetState().Ended():
		how = fmt.Sprintf("takes no connections after %v", time.Duration(r.in.Now-t.GetMeta().GetCreatedNs()).Truncate(time.Second))
		if t.GetStatus().GetState() != api.TaskState_TASK_RUNNING {
			how = fmt.Sprintf("is still %s after %v", t.GetStatus().GetState().Word(), time.Duration(r.in.Now-t.GetMeta().GetCreatedNs()).Truncate(time.Second))
		}
	case t.GetRunningNs() != 0:
		how = fmt.Sprintf("ended after %v", ran(t).Truncate(100*time.Millisecond))
	}
	s := t.GetStatus()
	why := cmp.Or(s.GetError(), s.GetMessage())
	if s.GetState() == api.TaskState_TASK_COMPLETE || s.GetError() == "" && s.GetExitCode() != 0 {
		why = fmt.Sprintf("exit code %d", s.GetExitCode())
	}
	return fmt.Sprintf("%s.%d %s: %s", t.GetServiceName(), t.GetSlot(), how, cmp.Or(why, "no reason given"))
}

// previous returns what the tasks of the service ran when it worked, with the secrets and configs that they had; nil where there is nothing, or one
// of those or of its networks is gone. What is replaced in place is no part of an update: all tasks have its current version.
func (c *cluster) previous(s *api.Service) *api.TaskSpec {
	p := s.GetPrevious()
	refs := p.GetSpec().GetTask().Files()
	if p == nil || len(refs) != len(p.GetSecretVersions()) || c.closed(p.GetSpec().GetTask()) != nil {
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
		if c.exists != nil && !c.exists(ref.GetSecretId(), ref.GetVersion()) {
			return nil
		}
	}
	return spec
}

// roll replaces running tasks that are not what the service wants, the lowest slots first, each told to stop before the new one is
// placed (Schedule waits for it). It does so only while fewer slots than the update's parallelism are down, so that a
// version that does not come to run takes no more with it. Vacancies do not count, see findVacancies. One that takes no connections counts as down, whatever its version, and goes
// first: so no replacement ends the last task that does. It waits until the first new ones have run for UpdateMonitor, and for the
// update's delay after the last wanted task came to run. With parallelism 0 all are replaced now. A paused update replaces none, and
// an update pauses where the zone has come to forbid what the service wants.
func (r *reconciler) roll(w *want, used []*slot, replicas int) {
	if w.paused {
		return
	}
	down, last, next := replicas-len(used), int64(0), int64(0)
	var older, idle []*slot
	var p progress
	beside := false
	for _, x := range used {
		if x.older != nil {
			r.rolling[w.service.GetId()] = true
		}
		beside = beside || x.older != nil && x.fails == nil
		if x.fails != nil && !x.up || w.vacant[x.current.GetId()] {
			continue
		}
		running := x.current.GetStatus().GetState() == api.TaskState_TASK_RUNNING
		switch {
		case !x.changed || !running:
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
	p.older, p.open = beside || len(older) > 0, p.open || replicas > len(used)
	steady := r.progress(w, &p)
	if len(older) == 0 {
		return
	}
	if why := r.cluster.forbidden(w.spec); why != "" { // no new task would find a node: those that run stay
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
	begin := r.beside(w, used, min(room, len(older)))
	for _, x := range older[:min(room, len(older))] {
		if begin > 0 && x.current.Serves() {
			begin--
			if x.older != nil { // of an earlier update: the newer task that serves takes its place
				r.drop(w, x.older, updated)
			}
			x.older, x.current = x.current, r.task(w, x.number)
			x.current.OnlyNode = x.older.GetOnlyNode()
			x.settle(r.in.Now)
			r.starts = append(r.starts, Step{put(x.current)})
		} else {
			why := updated
			if x.to != "" {
				why = "another node should have it"
			}
			r.replace(w, x, why)
			x.settle(r.in.Now)
		}
	}
	r.rolling[w.service.GetId()] = r.rolling[w.service.GetId()] || room < len(older) || w.startsFirst()
	if room >= len(older) && w.service.GetUpdateStatus().GetState().Ongoing() {
		r.wake(w.service, r.in.Now+int64(w.policy.Monitor())) // as in progress
	}
}

// forbidden says why the zone of the spec takes no new tasks that have it; "" where it does.
func (c *cluster) forbidden(spec *api.TaskSpec) string {
	zone := c.zone(spec.GetZone())
	if zone.GetHostNetworkForbidden() && spec.SharesHostNetwork() {
		return "zone " + zone.GetName() + " forbids the host network"
	}
	return offPolicy(zone, spec)
}

// offPolicy says what the zone's task policy forbids in the spec, and what to do about it; "" where it allows all of it.
func offPolicy(zone *api.Zone, spec *api.TaskSpec) string {
	if err := zone.GetTaskPolicy().Check(spec, nil); err != nil {
		return err.Error() + ": " + warden.HintOf(err)
	}
	return ""
}

// progress is how the tasks that a service wants are.
type progress struct {
	ran   bool  // one has run for UpdateMonitor, or has done its work
	young int64 // when the last of those that run will have; 0: all have
	open  bool  // one is on its way, or has yet to be made
	waits int64 // until when what has found no node yet is given time for that; 0: until now
	older bool  // there are others to replace
}

func (p *progress) add(x *slot, now int64, w *want) {
	t, monitor := x.current, w.policy.Monitor()
	proves := !w.stays(t) // what was there before a rebalance says nothing of the nodes that others move to
	switch state := t.GetStatus().GetState(); {
	case state == api.TaskState_TASK_RUNNING && !t.Serves():
		p.open = true
	case state == api.TaskState_TASK_RUNNING:
		if at := cmp.Or(t.GetRunningNs(), t.GetMeta().GetUpdatedNs()) + int64(monitor); at > now {
			p.young = max(p.young, at)
		} else {
			p.ran = p.ran || proves
		}
	case x.up:
		p.ran = p.ran || proves
	case !state.Ended(): // what finds no node for as long is nothing that an update could wait for
		p.open = p.open || t.GetMeta() == nil || !waiting(t) || t.GetStartAfterNs() > 0 || slices.ContainsFunc(x.past, (*api.Task).Holds)
		if at := t.GetMeta().GetCreatedNs() + int64(monitor); at > now {
			p.waits = max(p.waits, at)
		}
	}
}

// progress notes in the service's record what has changed of how far its update is, and returns whether the new version counts as one that works.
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
		r.wake(w.service, r.in.Now+int64(w.policy.Monitor())) // what starts until then is found in time
	}
	return steady
}

// advance has a change of the update's state committed.
func (r *reconciler) advance(w *want, a *api.AdvanceUpdate) {
	a.ServiceId, a.Index = w.service.GetId(), w.service.GetUpdateStatus().GetIndex()
	r.ends = append(r.ends, Step{{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: a}}})
}

// steadyAt returns from when on a running task is no slot that is down: one that stands in for tasks that failed only once it has run twice
// as long as it had to wait, so that what crashes again and again holds a roll-out up.
func steadyAt(spec *api.TaskSpec, t *api.Task) int64 {
	if t.GetRestarts() == 0 {
		return t.GetMeta().GetUpdatedNs()
	}
	return t.GetMeta().GetUpdatedNs() + int64(min(warden.RestartDelayMax, backOff(time.Duration(spec.GetRestartDelayNs()), t.GetRestarts())))
}

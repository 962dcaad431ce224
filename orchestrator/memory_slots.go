package orchestrator

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// roster divides the slots of a service. A settled slot needs no step until one of its tasks or
// its node changes, or until an update reaches it. Other slots depend only on the fact that its
// task takes connections or, in a job, has finished. All other slots that may have tasks are open.
type roster struct {
	want   *want // lets a pass notice a new spec or update, which may unsettle every slot
	judged int64 // the time of the last pass
	settledSlots
	open slotSet
	// During an update, queued holds the settled slots whose tasks are outdated. Of the other
	// settled slots, the update waits only for the one whose monitor period ends last, and for the
	// one whose task has changed last.
	queued             slotSet
	monitored, changed latest
	nodeOf             map[uint64]string // by settled slot of a global service: the ID of its node
}

// latest finds the slot with the highest of some times.
type latest struct {
	at    int64
	slot  uint64
	found bool // this pass has seen a slot with that time
}

func (l *latest) note(slot uint64, at int64) {
	if at >= l.at {
		*l = latest{at, slot, true}
	}
}

// settledSlots is what a pass knows about the slots that it does not visit.
type settledSlots struct {
	settled slotSet
	covered map[string]bool // for a global service: the IDs of the nodes with a settled slot
}

// reopen makes the next pass visit the slot.
func (r *roster) reopen(number uint64) {
	r.settled.drop(number)
	r.queued.drop(number)
	delete(r.covered, r.nodeOf[number])
	delete(r.nodeOf, number)
	r.open.add(number)
}

// holdsFor reports whether the settled slots would also be settled for w.
func (r *roster) holdsFor(w *want) bool {
	was, is := r.want.service.GetUpdateStatus(), w.service.GetUpdateStatus()
	return was.GetState() == is.GetState() && was.GetStartedNs() == is.GetStartedNs() &&
		r.want.service.GetSpec().GetMode() == w.service.GetSpec().GetMode() &&
		r.want.service.GetRestartBefore() == w.service.GetRestartBefore() &&
		proto.Equal(r.want.spec, w.spec) && proto.Equal(r.want.policy, w.policy)
}

// unsettled returns the tasks in the open slots of the service, and the settled slots. ok is false
// if the service needs a decision that compares all its slots, or if the memory is not that of the
// view v.
func (m *memory) unsettled(c *cluster, v *store.View, id string, now int64) (tasks []*api.Task, rest settledSlots, ok bool) {
	s := v.Service(id)
	if !m.recalls(v) || !slotBySlot(s) {
		delete(m.rosters, id)
		return nil, settledSlots{}, false
	}
	judge := &reconciler{cluster: c, in: Input{Now: now}, wakes: make(map[string]int64)}
	w, r := judge.want(s), m.rosters[id]
	var unknown []*api.Task
	// If most slots are open, one scan costs less than a search for each.
	if r == nil || r.open.size > r.settled.size || now < r.judged || !r.holdsFor(w) {
		r, unknown = &roster{want: w}, v.TasksByService(id)
		if m.rosters[id] = r; s.GetSpec().GetMode().Global() {
			r.covered, r.nodeOf = make(map[string]bool), make(map[uint64]string)
		}
	}
	for number := range r.open.all {
		unknown = append(unknown, v.TasksBySlot(id, number)...)
	}
	r.open, r.judged, r.monitored.found, r.changed.found = slotSet{}, now, false, false
	inUse := 0
	for len(unknown) > 0 {
		number, n := unknown[0].GetSlot(), 1
		for n < len(unknown) && unknown[n].GetSlot() == number {
			n++
		}
		own := unknown[:n]
		if unknown = unknown[n:]; !r.settle(judge, w, own) {
			r.open.add(number)
			if tasks = append(tasks, own...); slices.ContainsFunc(own, shouldRun) {
				inUse++
			}
		}
	}
	shrinks := !s.GetSpec().GetMode().Global() && uint64(r.settled.size+inUse) > s.Wanted()
	if shrinks || slices.ContainsFunc(tasks, func(t *api.Task) bool { return r.concernsAll(judge, w, t) }) {
		return nil, settledSlots{}, false
	}
	// roll needs the next batch, one more queued slot to see that work remains, and the latest
	// slots.
	needed := r.queued.lowest(int(w.policy.AtOnce()) + 1)
	for _, l := range []latest{r.monitored, r.changed} {
		if l.found {
			needed = append(needed, l.slot)
		} else if l.at != 0 { // Only a scan finds the slot that is the latest now.
			delete(m.rosters, id)
			return nil, settledSlots{}, false
		}
	}
	for _, number := range slices.Compact(needed) {
		r.reopen(number)
		tasks = append(tasks, v.TasksBySlot(id, number)...)
	}
	return tasks, r.settledSlots, true
}

func shouldRun(t *api.Task) bool { return t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN }

// slotBySlot reports whether slots of the service can be settled. They cannot during an update that
// depends on the nodes of all slots; see rebalance and beside. Nor can they if time or a new CA may
// call for a restart.
func slotBySlot(s *api.Service) bool {
	if firstfiles.ServiceAsks(s) {
		return false
	}
	spec, update := s.GetSpec(), s.GetUpdateStatus()
	needsRoom := spec.GetPlacement().GetReplicasMaxPerNode() > 0 && s.Policy().GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST
	return s != nil && spec.GetRun() == nil && s.GetRounds() == nil && (spec.GetMaxConcurrent() == 0 || spec.GetMode().Job()) &&
		!(update.GetState().Ongoing() && (update.GetRebalances() || needsRoom))
}

// concernsAll reports whether the task requires a pass over all slots. It does if its node has
// another slot of a global service, if it needs a restart, if it fails an update, or if it is
// outdated without an update. So does an absent task during an update, because roll then searches
// all slots for older secrets. Stranded tasks compete for nodes, so they and their notices do too.
func (r *roster) concernsAll(judge *reconciler, w *want, t *api.Task) bool {
	switch {
	case shouldRun(t) && r.covered[t.GetOnlyNode()], judge.restartNeed(w, t) != firstfiles.None:
		return true
	case isNotice(t), judge.mayStrand(w, t):
		return true
	case w.service.GetUpdateStatus().GetState().Ongoing():
		fails := !w.service.GetSpec().GetMode().Job() && (judge.failsUpdate(w, t) || judge.pullFails(w, t))
		isAbsent := len(w.spec.GetSecrets()) > 0 && shouldRun(t) && judge.keepsAway(w, t)
		return fails || isAbsent
	}
	return !w.paused && shouldRun(t) && w.changed(t, judge.cluster.host(t.GetNodeId()))
}

// settle reports whether the slot with these tasks is settled. If so, it records the slot.
func (r *roster) settle(judge *reconciler, w *want, tasks []*api.Task) bool {
	t := judge.calm(w, tasks)
	if t == nil || w.isTrial(t) || slices.ContainsFunc(tasks, func(t *api.Task) bool { return r.concernsAll(judge, w, t) }) {
		return false
	}
	if w.service.GetUpdateStatus().GetState().Ongoing() {
		switch outdated := w.changed(t, judge.cluster.host(t.GetNodeId())); {
		case outdated && w.policy.AtOnce() > 0:
			r.queued.add(t.GetSlot())
		case !outdated && judge.in.Now >= steadyAt(w.spec, t):
			r.monitored.note(t.GetSlot(), w.monitoredUntil(t))
			r.changed.note(t.GetSlot(), t.GetMeta().GetUpdatedNs())
		default:
			return false
		}
	}
	if r.settled.add(t.GetSlot()); r.covered != nil {
		r.covered[t.GetOnlyNode()], r.nodeOf[t.GetSlot()] = true, t.GetOnlyNode()
	}
	return true
}

// calm returns the slot's only present task. It returns nil if the slot needs a step other than an
// update. The task must take connections and be able to stay on its node. In a job, it must
// have finished instead. The slot's history must be within the limit.
func (r *reconciler) calm(w *want, tasks []*api.Task) (t *api.Task) {
	for _, other := range tasks {
		if !other.Past() {
			if t != nil {
				return nil
			}
			t = other
		}
	}
	if t == nil || !shouldRun(t) || t.GetNextImage() != nil {
		return nil
	}
	c, mode := r.cluster, w.service.GetSpec().GetMode()
	n, isCalm := c.host(t.GetNodeId()), false
	if mode.Job() {
		isCalm = len(tasks) <= warden.TaskHistoryPerSlot && w.over(t) && api.Finished(w.spec, t) && !w.changed(t, n) &&
			(!mode.Global() || n != nil && c.didJob(w, &slot{current: t}, n))
	} else {
		isCalm = len(tasks) <= 1+warden.TaskHistoryPerSlot && t.Serves() && c.moves(w, t, n) == "" &&
			r.refreshed(w, t) == t.GetSpec() && c.portConflict(t, func(*api.Task) bool { return true }) == ""
	}
	if !isCalm {
		return nil
	}
	return t
}

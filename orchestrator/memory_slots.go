package orchestrator

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

// roster divides the slots of a service. A settled slot needs no step until one of its tasks or
// its node changes, and matters to the other slots only as a replica that takes connections. All
// other slots that may have tasks are open.
type roster struct {
	spec          *api.TaskSpec // the wanted spec for which the slots are settled
	settled, open slotSet
}

// unsettled returns the tasks in the open slots of the service, by slot, and the settled slots. ok
// is false if the service needs a decision that compares all its slots, or if the memory is not
// that of the view v.
func (m *memory) unsettled(c *cluster, v *store.View, id string) (tasks []*api.Task, settled slotSet, ok bool) {
	s := v.Service(id)
	if !m.recalls(v) || !c.slotBySlot(s) {
		delete(m.rosters, id)
		return nil, slotSet{}, false
	}
	judge := &reconciler{cluster: c}
	w, r := judge.want(s), m.rosters[id]
	var unknown []*api.Task
	// If most slots are open, one scan costs less than a search for each.
	if r == nil || r.open.size > r.settled.size || !proto.Equal(r.spec, w.spec) {
		r, unknown = &roster{spec: w.spec}, v.TasksByService(id)
		m.rosters[id] = r
	}
	for number := range r.open.all {
		unknown = append(unknown, v.TasksBySlot(id, number)...)
	}
	r.open = slotSet{}
	inUse, outdated := 0, false
	for len(unknown) > 0 {
		number, n := unknown[0].GetSlot(), 1
		for n < len(unknown) && unknown[n].GetSlot() == number {
			n++
		}
		own := unknown[:n]
		if unknown = unknown[n:]; judge.settled(w, own) {
			r.settled.add(number)
			continue
		}
		r.open.add(number)
		if tasks = append(tasks, own...); slices.ContainsFunc(own, shouldRun) {
			inUse++
		}
		for _, t := range own {
			outdated = outdated || shouldRun(t) && w.changed(t, c.host(t.GetNodeId()))
		}
	}
	// roll and scaleDown choose among all slots.
	return tasks, r.settled, !outdated && uint64(r.settled.size+inUse) <= s.Wanted()
}

func shouldRun(t *api.Task) bool { return t.GetDesiredState() < api.TaskState_TASK_SHUTDOWN }

// slotBySlot reports whether slots of the service can be settled. That takes a replicated service
// whose last update has ended. A task with a host port also depends on its neighbours; see crowded.
func (c *cluster) slotBySlot(s *api.Service) bool {
	spec, update := s.GetSpec(), s.GetUpdateStatus().GetState()
	return s != nil && spec.GetRun() == nil && s.GetRounds() == nil && !spec.GetMode().Job() && !spec.GetMode().Global() &&
		spec.GetMaxConcurrent() == 0 && !update.Ongoing() && !update.Paused() && len(c.portsOf(s.GetId())) == 0
}

// settled reports whether a slot needs no step. Its only present task must take connections, be up
// to date and be able to stay on its node. Its history must be within the limit.
func (r *reconciler) settled(w *want, tasks []*api.Task) bool {
	var t *api.Task
	for _, other := range tasks {
		if !other.Past() {
			if t != nil {
				return false
			}
			t = other
		}
	}
	if len(tasks) > 1+warden.TaskHistoryPerSlot || !t.Serves() || !shouldRun(t) {
		return false
	}
	n := r.cluster.host(t.GetNodeId())
	return r.cluster.moves(w, t, n) == "" && !w.changed(t, n) && r.refreshed(w, t) == t.GetSpec()
}

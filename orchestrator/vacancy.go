package orchestrator

import (
	"slices"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// A vacancy is a slot that lacks a node for a reason other than the update of its service. An
// update neither waits for a vacancy nor fails because of one. No record marks a vacancy, because
// the next free node goes to the task that has waited longest, and so the lack moves from slot to
// slot. The scheduler answers two questions instead:
//
//   - Would the version before the update find a node for the slot? If so, the update is at fault.
//   - Would the successors of the next old tasks find nodes? If not, the update would take one task
//     after the other away. It therefore waits, and fails at warden.UpdateDeadline.

// findVacancies fills w.vacant and w.blameless. While an update has tasks that found no node, it
// costs three runs of the scheduler.
func (r *reconciler) findVacancies(w *want, slots []slot) {
	status := w.service.GetUpdateStatus()
	if w.paused || w.service.GetSpec().GetMode().Job() || status.GetRebalances() && status.GetState().Ongoing() {
		return
	}
	if !slices.ContainsFunc(slots, func(x slot) bool { return foundNoNode(x.current) || slices.ContainsFunc(x.others, foundNoNode) }) {
		return
	}
	homeless, older, serves := r.survey(w, slots)
	before, version := r.cluster.previous(w.service), w.service.Fallback().GetSpecVersion()
	switch {
	case len(older) > 0:
		before, version = older[0].GetSpec(), older[0].GetSpecVersion()
	case before == nil || !serves || !status.GetState().Ongoing():
		return
	}
	if len(homeless) == 0 {
		return
	}
	r.short[w.service.GetId()] = true

	// A task that finds a node in this pass is treated like any other new task that is starting.
	w.blameless = make(map[string]bool, len(homeless))
	tasks := r.cluster.present()
	placed := r.wouldPlace(tasks)
	tasks = exchange(tasks, placed)
	asBefore, gone := make(map[string]*api.Task), make(map[string]*api.Task)
	for _, t := range homeless {
		if placed[t.GetId()] != nil {
			w.blameless[t.GetId()] = true
			continue
		}
		was := edit(t)
		was.Spec, was.SpecVersion = before, version
		asBefore[t.GetId()], gone[t.GetId()] = was, nil
	}
	if len(asBefore) == 0 {
		return
	}
	// A new leader does not know yet which nodes are ready, so it blames no task for now.
	if r.cluster.unheard(w.spec.GetZone()) {
		for id := range asBefore {
			w.blameless[id] = true
		}
		r.wake(w.service, r.in.Now+int64(warden.UpdateMonitor))
	}
	next := older[:min(len(older), max(1, int(w.policy.AtOnce())))]
	if slices.Contains(r.findNodes(stopped(exchange(tasks, gone), next), r.successors(w, next)), false) {
		return
	}
	placed = r.wouldPlace(exchange(tasks, asBefore))
	w.vacant = make(map[string]bool, len(asBefore))
	for id := range asBefore {
		if placed[id] == nil {
			w.vacant[id], w.blameless[id] = true, true
		}
	}
}

// survey classifies the tasks of a service. The homeless tasks are up to date, have found no node,
// and share their slot with no task that can stay on its node. The older tasks are running, and the
// update has yet to replace them. serves reports whether any task takes connections.
func (r *reconciler) survey(w *want, slots []slot) (homeless, older []*api.Task, serves bool) {
	for i := range slots {
		x := &slots[i]
		if x.current == nil {
			continue
		}
		tasks, housed := append([]*api.Task{x.current}, x.others...), false
		for _, t := range tasks {
			n := r.cluster.host(t.GetNodeId())
			if !t.Holds() || r.cluster.moves(w, t, n) != "" {
				continue
			}
			housed, serves = true, serves || t.Serves()
			if len(tasks) == 1 && t.GetStatus().GetState() == api.TaskState_TASK_RUNNING && w.changed(t, n) && !w.stranded[t.GetId()] {
				older = append(older, t)
			}
		}
		for _, t := range tasks {
			if !housed && foundNoNode(t) && !w.changed(t, nil) {
				homeless = append(homeless, t)
			}
		}
	}
	return homeless, older, serves
}

// foundNoNode reports whether the scheduler has tried to place the task and has found no node.
func foundNoNode(t *api.Task) bool {
	class := t.GetStatus().GetReasonClass()
	return waiting(t) && class != "" && class != scheduler.ClassRefused && !awaitsHold(t)
}

// successors returns a new task for the slot of each old one.
func (r *reconciler) successors(w *want, old []*api.Task) []*api.Task {
	fresh := make([]*api.Task, len(old))
	for i, t := range old {
		fresh[i] = r.task(w, t.GetSlot())
		fresh[i].OnlyNode = t.GetOnlyNode()
	}
	return fresh
}

// stopped returns a copy of tasks in which the old ones have stopped.
func stopped(tasks, old []*api.Task) []*api.Task {
	ended := make(map[string]*api.Task, len(old))
	for _, t := range old {
		t = edit(t)
		t.DesiredState, t.Status.State = api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_SHUTDOWN
		ended[t.GetId()] = t
	}
	return exchange(tasks, ended)
}

// findNodes reports for each fresh task whether it would find a node if it were added to tasks.
// Waiting tasks take their turns as in Schedule.
func (r *reconciler) findNodes(tasks, fresh []*api.Task) (fits []bool) {
	if len(fresh) == 0 {
		return nil
	}
	placed := r.wouldPlace(slices.Concat(tasks, fresh))
	for _, t := range fresh {
		fits = append(fits, placed[t.GetId()] != nil)
	}
	return fits
}

// wouldPlace returns the waiting tasks that would get a node, by task ID and with NodeId set.
func (r *reconciler) wouldPlace(tasks []*api.Task) map[string]*api.Task {
	changed, _ := schedule(r.cluster, tasks, r.cluster.placer(tasks), r.in.Now, nil)
	placed := make(map[string]*api.Task)
	for _, t := range changed {
		if t.GetNodeId() != "" {
			placed[t.GetId()] = t
		}
	}
	return placed
}

// exchange returns a copy of tasks in which with[id] replaces the task with that ID. A nil value
// leaves the task out.
func exchange(tasks []*api.Task, with map[string]*api.Task) []*api.Task {
	out := make([]*api.Task, 0, len(tasks))
	for _, t := range tasks {
		if other, ok := with[t.GetId()]; ok {
			t = other
		}
		if t != nil {
			out = append(out, t)
		}
	}
	return out
}

// unheard reports whether the zone has a node that is not known to be either ready or down.
func (c *cluster) unheard(zone string) bool {
	return slices.ContainsFunc(c.ids(), func(id string) bool {
		n := c.host(id)
		return n != nil && n.Zone == zone && !n.Ready && !n.down
	})
}

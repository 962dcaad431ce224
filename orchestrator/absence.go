package orchestrator

import (
	"slices"

	"warden/api"
)

// No timeout proves that a node is dead, so the tasks of a node that is down are not ended. Each
// becomes absent (see api.Task.Absent), and its slot gets a stand-in: an ordinary new task. The
// absent task is orphaned only when the stand-in takes over. If the node returns before that, the
// stand-in goes. The other rules of this package see only the stand-in.
//
// An absent task is orphaned at once if its node is removed, drained or moved, or if its volume is
// removed by force. The same holds if its service no longer wants it on that node, or 15 seconds
// after the zone's offline limit has passed, or once its lease has ended. An exclusive service may
// delay that; see fence.go.

// keepsAway reports whether t belongs among the absent tasks of its slot. That includes a task
// whose node has just returned. A task that would have to end even on a ready node is not kept.
func (r *reconciler) keepsAway(w *want, t *api.Task) bool {
	n := r.cluster.host(t.GetNodeId())
	switch s := w.service; {
	case n == nil || !n.down && !t.Absent() || !t.Holds():
		return false
	case n.absence == api.Absence_ABSENCE_FINAL || r.cluster.misplaced(w, t, n) != "":
		return false
	case n.replaceable() && r.leaseEnded(t):
		return false
	case s.GetSpec().GetRun() != nil:
		return s.Started(t) && !s.GetSpec().GetRun().GetStopped()
	}
	// An update that has proven itself ends the outdated task, so that the task stops holding old
	// secrets and networks.
	proven := !w.paused && w.service.GetUpdateStatus().GetSteady()
	return !(proven && n.replaceable() && w.changed(t, n))
}

// replaceable reports whether the node is down, and the brake does not hold its tasks.
func (h *host) replaceable() bool { return h.down && !h.absence.Held() }

// setAside moves the slot's absent tasks to x.absent, and decides between them and the slot's
// other tasks.
func (r *reconciler) setAside(w *want, x *slot) {
	if x.current == nil || len(x.others) == 0 && !r.keepsAway(w, x.current) {
		return
	}
	var present []*api.Task
	for _, t := range append([]*api.Task{x.current}, x.others...) {
		if r.keepsAway(w, t) {
			x.absent = append(x.absent, t)
		} else {
			present = append(present, t)
		}
	}
	all := slices.Concat(x.absent, present)
	for _, t := range x.absent { // The loss of a successor must not prolong a handover.
		if len(present) > 0 && newest(t, present[0]) < 0 {
			x.movingSince = movingSince(t)
		}
	}
	// A stand-in with a newer spec must prove itself first, as in an update.
	sameSpec := !slices.ContainsFunc(x.absent, func(t *api.Task) bool { return w.changed(t, nil) })
	tookOver := func(t *api.Task) bool {
		return r.cluster.lost(t) == "" && (sameSpec && t.Serves() || r.takesOver(w, t))
	}
	if i := slices.IndexFunc(present, w.finishedAway); i >= 0 {
		r.dropBut(w, all, present[i], "the task that it stood in for has finished")
		x.absent, present = nil, present[i:i+1]
	} else if len(x.absent) > 0 && slices.ContainsFunc(present, tookOver) {
		r.dropBut(w, x.absent, nil, "another task took over while its node was down")
		x.absent = nil
	} else if i := slices.IndexFunc(x.absent, r.returned); i >= 0 {
		back := x.absent[i]
		if back.GetStatus().GetState() != api.TaskState_TASK_RUNNING && slices.ContainsFunc(present, (*api.Task).Holds) {
			r.drop(w, back, "another task has started while its node was down")
			x.absent = slices.Delete(x.absent, i, i+1)
		} else {
			r.dropBut(w, all, back, "the task that it stood in for is back")
			x.absent, present = x.absent[i:i+1], nil
		}
	}
	if x.current, x.others = nil, nil; len(present) > 0 {
		x.current, x.others = present[0], present[1:]
	}
}

// returned reports whether the node of an absent task is ready again.
func (r *reconciler) returned(t *api.Task) bool { return r.cluster.host(t.GetNodeId()).Ready }

// finishedAway reports whether the task has done its work for good while its node was down.
func (w *want) finishedAway(t *api.Task) bool {
	return t.GetAbsentSinceNs() != 0 && api.Finished(w.spec, t) && !w.changed(t, nil)
}

// dropBut drops all tasks except kept, which may be nil.
func (r *reconciler) dropBut(w *want, tasks []*api.Task, kept *api.Task, why string) {
	for _, t := range tasks {
		if t != kept {
			r.drop(w, t, why)
		}
	}
}

// needsStandIn reports whether all tasks of the slot are absent, and may be replaced.
func (r *reconciler) needsStandIn(x *slot) bool {
	return x.vacated() && !slices.ContainsFunc(x.absent, func(t *api.Task) bool { return !r.cluster.host(t.GetNodeId()).replaceable() })
}

// vacated reports whether the slot has absent tasks and no other.
func (x *slot) vacated() bool { return x.current == nil && len(x.absent) > 0 }

// standIn gives a vacated slot a new task. The task starts whatever the restart condition says.
func (r *reconciler) standIn(w *want, x *slot) {
	old := slices.MinFunc(x.absent, newest)
	x.current = r.task(w, x.number)
	x.current.Restarts, x.current.Attempts, x.current.AttemptsSinceNs = old.GetRestarts(), old.GetAttempts(), old.GetAttemptsSinceNs()
	r.starts = append(r.starts, Step{put(x.current)})
}

// reserve handles the vacated slots of a service that is not global. It keeps as many of them as
// the service has room for, and empties the others. A kept slot gets a stand-in if its tasks may be
// replaced. reserve returns the slots in use, by number, and how many slots stay vacated.
func (r *reconciler) reserve(w *want, slots []slot, used []*slot, room int) (_ []*slot, vacated int) {
	before := len(used)
	for i := range slots {
		switch x := &slots[i]; {
		case !x.vacated():
		case len(used)-before+vacated >= room:
			r.empty(w, x, scaledDown)
		case r.needsStandIn(x):
			r.standIn(w, x)
			used = append(used, x)
		default:
			vacated++
		}
	}
	if len(used) > before {
		slices.SortFunc(used, byNumber)
	}
	return used, vacated
}

// noteAbsent records which of the service's tasks are absent, and which of those are bypassed.
//
// A task is bypassed only while another task of the service takes connections. The node may have
// lost nothing but its path to the managers, and a call that may succeed is better than a refusal.
func (r *reconciler) noteAbsent(w *want, slots []slot) {
	if !slices.ContainsFunc(slots, func(x slot) bool { return len(x.absent) > 0 }) {
		return
	}
	r.rolling[w.service.GetId()] = true // It matters when another task begins or ceases to serve.
	served := r.cluster.skipped[w.service.GetId()].settled.size > 0 && !w.service.GetSpec().GetMode().Job() ||
		slices.ContainsFunc(slots, func(x slot) bool { return x.current.Serves() || x.older.Serves() })
	for i := range slots {
		for _, t := range slots[i].absent {
			n, since, bypassed := r.cluster.host(t.GetNodeId()), t.GetAbsentSinceNs(), false
			switch {
			case n.Ready:
				since = 0
				r.wake(w.service, r.in.Now+1) // The next pass treats the task like any other.
			case since == 0:
				since = r.in.Now
				fallthrough
			default:
				bypassed = served && (t.GetBypassed() || n.down && n.absence != api.Absence_ABSENCE_AWAITED)
			}
			if since != t.GetAbsentSinceNs() || bypassed != t.GetBypassed() {
				t = edit(t)
				t.AbsentSinceNs, t.Bypassed = since, bypassed
				r.marks = append(r.marks, Step{put(t)})
			}
		}
	}
}

package orchestrator

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/keys/firstfiles"
	"warden/scheduler"
	"warden/store"
)

// A node that needs an upgrade gets no new task, so a task that stops there cannot return. A task
// on such a node is stranded if an update or a restart would replace it, and its successor would
// find no other node. A stranded task keeps running. The update goes on with the other slots, and
// completes only after it has replaced the stranded tasks too.
//
// The slot of a stranded task gets a notice: a pending task that tells the operator why the slot
// waits. A notice never gets a node, and no other rule sees it. When the wait ends, the notice is
// deleted, and the slot takes its turn according to the update policy.

// mayStrand reports whether t runs on a node that needs an upgrade, and is due for a successor.
func (r *reconciler) mayStrand(w *want, t *api.Task) bool {
	n := r.cluster.host(t.GetNodeId())
	if !n.needsUpgrade() || !shouldRun(t) || t.GetStatus().GetState() != api.TaskState_TASK_RUNNING || r.cluster.moves(w, t, n) != "" {
		return false
	}
	if w.service.GetSpec().GetMode().Global() {
		if belongs, _ := scheduler.Belongs(n.Node, r.cluster.wanted(w).Group); !belongs {
			return false // The service gives the node up, so the task needs no successor.
		}
	}
	return (!w.paused && w.changed(t, n)) || r.restartNeed(w, t) != firstfiles.None
}

// canRefresh reports whether the node can update a task's secrets and configs in place, from the
// spec has to the spec want. A node that needs an upgrade may not know a changed on-change or
// signal.
func (h *host) canRefresh(want, has *api.TaskSpec) bool {
	if !h.needsUpgrade() {
		return true
	}
	files := has.Files()
	isNewWay := func(w *api.SecretReference) bool {
		return !slices.ContainsFunc(files, func(f *api.SecretReference) bool {
			return f.GetTarget() == w.GetTarget() && f.GetOnChange() == w.GetOnChange() && f.GetSignal() == w.GetSignal()
		})
	}
	return !slices.ContainsFunc(want.Files(), isNewWay)
}

// findStranded fills w.stranded. If a task may be stranded, it costs one run of the scheduler.
func (r *reconciler) findStranded(w *want, slots []slot) {
	var due []*api.Task
	for i := range slots {
		if x := &slots[i]; len(x.others) == 0 && r.mayStrand(w, x.current) {
			due = append(due, x.current)
		}
	}
	if len(due) == 0 {
		return
	}
	// A successor gets its node only after its predecessor has stopped. Until then, no other
	// stranded task may count on the same room.
	tasks, leaving := r.cluster.present(), slices.Concat(due, r.leaving)
	for _, t := range tasks {
		if t.Holds() && !shouldRun(t) && r.cluster.host(t.GetNodeId()).needsUpgrade() {
			leaving = append(leaving, t)
		}
	}
	w.stranded = make(map[string]bool, len(due))
	fresh := r.successors(w, due)
	for i, fits := range r.findNodes(append(stopped(tasks, leaving), r.arriving...), fresh) {
		if fits {
			r.leaving, r.arriving = append(r.leaving, due[i]), append(r.arriving, fresh[i])
		} else {
			w.stranded[due[i].GetId()] = true
			r.wake(w.service, r.in.Now+int64(fitRetry))
		}
	}
}

// wantNotice asks for a notice in the slot of t, if t is stranded.
func (r *reconciler) wantNotice(w *want, t *api.Task) {
	if !w.stranded[t.GetId()] {
		return
	}
	notice := r.successors(w, []*api.Task{t})[0]
	notice.Status.ReasonClass = scheduler.ClassUpgrade
	notice.Status.Message = fmt.Sprintf("waiting for the upgrade of node %s: its warden is older than the managers support, "+
		"and no other node fits, so the previous task keeps running", r.cluster.host(t.GetNodeId()).Hostname)
	r.notices = append(r.notices, notice)
}

// updateNotices replaces the notices that a service has with those that it has asked for.
func (r *reconciler) updateNotices(has []*api.Task) {
	missing := make(map[uint64]*api.Task, len(r.notices)) // by slot
	for _, t := range r.notices {
		missing[t.GetSlot()] = t
	}
	for _, t := range has {
		next := missing[t.GetSlot()]
		if next != nil && t.GetSpecVersion() == next.GetSpecVersion() && proto.Equal(t.GetSpec(), next.GetSpec()) {
			delete(missing, t.GetSlot())
		} else {
			r.ends = append(r.ends, Step{store.Delete(t)})
		}
	}
	for _, t := range r.notices {
		if missing[t.GetSlot()] != nil {
			r.starts = append(r.starts, Step{put(t)})
		}
	}
	r.notices = nil
}

func isNotice(t *api.Task) bool {
	return t.GetNodeId() == "" && t.GetStatus().GetReasonClass() == scheduler.ClassUpgrade
}

// splitNotices separates the notices from the other tasks. It does not modify all.
func splitNotices(all []*api.Task) (tasks, notices []*api.Task) {
	if !slices.ContainsFunc(all, isNotice) {
		return all, nil
	}
	for _, t := range all {
		if isNotice(t) {
			notices = append(notices, t)
		} else {
			tasks = append(tasks, t)
		}
	}
	return tasks, notices
}

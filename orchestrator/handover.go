package orchestrator

import (
	"cmp"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// A handover moves a slot to another node without a gap: the old task runs until its successor
// takes connections. Only services with the update order start-first have handovers, and only for
// moves that an operator has planned. The node has to become empty in the end, so a handover lasts
// for warden.UpdateDeadline at most. Each successor carries the time at which the handover began.

// mayLinger reports whether t, which has to leave its node n, may run until its successor is ready.
// A task may linger if its node is drained, moves to another zone or has lost a label. It may not
// if the node is down or removed, or if the task must give up a secret, a network or a port.
func (r *reconciler) mayLinger(w *want, t *api.Task, n *host) bool {
	c, spec := r.cluster, w.service.GetSpec()
	switch {
	case spec.GetUpdate().GetOrder() != api.UpdateOrder_UPDATE_ORDER_START_FIRST:
		return false
	case spec.GetMode().Job(), spec.GetMode().Global(), w.spec.KeepsVolumes(), t.GetSpec().KeepsVolumes():
		return false
	case !t.Serves(), n.gone() != "", c.crowded(t) != "":
		return false
	}
	g := c.group(t)
	if slices.ContainsFunc(g.With, func(a scheduler.Affinity) bool { return slices.Contains(g.Is, a) }) {
		// An affinity keeps all tasks of the service on one node, so no successor can find a node
		// while t runs.
		return false
	}
	return g.broken == "" && g.admits(n)
}

// handOver gives the slot a new task and returns it. The slot's current task keeps running as
// x.older, unless earlier successors have used up the time of the handover.
func (r *reconciler) handOver(w *want, x *slot) *api.Task {
	since := cmp.Or(x.movingSince, r.in.Now)
	if !r.awaitSuccessor(w, since) {
		return r.replace(w, x, overdue(x.moves))
	}
	fresh := r.task(w, x.number)
	fresh.MovingSinceNs = since
	r.starts = append(r.starts, Step{put(fresh)})
	x.older, x.current, x.up, x.changed = x.current, fresh, false, false
	return fresh
}

// linger handles a task t that has to leave its node for the given reason and is not the slot's
// current task. It either keeps t as x.older or ends t.
func (r *reconciler) linger(w *want, x *slot, t *api.Task, why string) {
	lost := r.cluster.lost(x.current) != "" // the last report of a lost task is stale
	if x.older == nil && r.mayLinger(w, t, r.cluster.host(t.GetNodeId())) && (lost || !r.takesOver(w, x.current)) {
		if r.awaitSuccessor(w, movingSince(x.current)) {
			x.older = t
			return
		}
		why = overdue(why)
	}
	r.drop(w, t, why)
}

// overdue extends the reason for a move with a note that the handover has timed out.
func overdue(why string) string {
	return fmt.Sprintf("%s, and no other task took over within %v", why, warden.UpdateDeadline)
}

// awaitSuccessor reports whether a handover that began at the given time has time left. If so, the
// service is reconciled again when the successor runs, and when the time is over.
func (r *reconciler) awaitSuccessor(w *want, since int64) bool {
	at := since + int64(warden.UpdateDeadline)
	if at <= r.in.Now {
		return false
	}
	r.rolling[w.service.GetId()] = true
	r.wake(w.service, at)
	return true
}

// movingSince returns when the handover to t began. If an update created t before the older task
// had to leave its node, the handover counts from the creation of t.
func movingSince(t *api.Task) int64 {
	return cmp.Or(t.GetMovingSinceNs(), t.GetMeta().GetCreatedNs())
}

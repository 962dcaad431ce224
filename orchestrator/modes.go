package orchestrator

import (
	"slices"

	"warden/api"
	"warden/scheduler"
)

// perNode matches the slots of a global service with nodes. It returns the slots to keep, and the
// IDs of the suitable nodes that have no slot yet. It empties all other used slots. A node with an
// absent task keeps its slot, but does not count until it is ready.
func (r *reconciler) perNode(w *want, slots []slot, used []*slot) (keep []*slot, missing []string) {
	r.global[w.service.GetId()] = true
	has, back := make(map[string]bool, len(used)), 0
	for i := range slots {
		if x := &slots[i]; x.vacated() {
			has[x.absent[0].GetOnlyNode()] = true
			if r.returned(x.absent[0]) {
				back++
			}
		}
	}
	for _, x := range used {
		t := x.current
		n := r.cluster.host(t.GetOnlyNode())
		switch {
		case has[t.GetOnlyNode()]:
			r.empty(w, x, "its node has another task of the service")
		case x.moves != "":
			r.empty(w, x, x.moves)
		case n == nil:
			r.empty(w, x, "its node was removed")
		case !t.Holds() && !r.cluster.suits(w, n) && !r.cluster.didJob(w, x, n) && !r.cluster.awaitsNetwork(w, x.older):
			r.empty(w, x, "its node does not fit")
		default:
			has[t.GetOnlyNode()] = true
			keep = append(keep, x)
		}
	}
	covered := r.cluster.skipped[w.service.GetId()].covered
	for _, id := range r.cluster.ids() {
		if covered[id] || has[id] {
			continue
		}
		if n := r.cluster.host(id); n != nil && r.cluster.suits(w, n) {
			missing = append(missing, id)
		}
	}
	if n := uint64(len(covered) + len(keep) + len(missing) + back); n != w.service.GetNodes() {
		r.starts = append(r.starts, Step{{Of: &api.Operation_CountNodes{CountNodes: &api.CountNodes{ServiceId: w.service.GetId(), Nodes: n}}}})
	}
	return keep, missing
}

// suits reports whether the node may get a new task of the service. A global service has a task on
// each such node. Free resources do not count here: the scheduler checks them, and the task waits
// until the node has room. In the same way, the task waits for a node that needs an upgrade.
func (c *cluster) suits(w *want, n *host) bool { return c.wanted(w).suits(n) }

func (g *group) suits(n *host) bool {
	fits, _ := scheduler.Belongs(n.Node, g.Group)
	fits = fits && (len(g.Platforms) == 0 || n.Runs(g.Platforms))
	isAble := (n.Can|scheduler.TakeTasks)&g.Needs == g.Needs
	return fits && n.Active && !n.Moving && !n.down && g.broken == "" && g.refused.Text == "" && isAble
}

// awaitsNetwork reports whether a task of a global service serves on a node that would suit its
// successor, if the node could connect tasks at present. The node has connected this task, so its
// trouble is likely to pass. An update therefore keeps the task until then. t may be nil.
func (c *cluster) awaitsNetwork(w *want, t *api.Task) bool {
	if w.service.GetSpec().GetMode() != api.ServiceMode_SERVICE_MODE_GLOBAL {
		return false
	}
	n := c.host(t.GetOnlyNode())
	if n == nil || !t.Serves() || !t.GetSpec().OwnNetwork() || c.suits(w, n) {
		return false
	}
	connected := *n
	connected.Can |= scheduler.Connect
	return c.suits(w, &connected)
}

// didJob reports whether the slot records that the node has already run this version of a job. Such
// a slot is kept while the node is paused, drained or down, because the node would otherwise run
// the job again when it returns.
func (c *cluster) didJob(w *want, x *slot, n *host) bool {
	belongs, _ := scheduler.Belongs(n.Node, c.wanted(w).Group)
	return belongs && w.service.GetSpec().GetMode().Job() && !x.changed && w.over(x.current)
}

// over reports whether the task has ended and will not be replaced, because it has finished its
// work or because the restart policy has given up.
func (w *want) over(t *api.Task) bool {
	_, again := restart(w.spec, t)
	return t.GetStatus().GetState().Ended() && !again
}

// limit sets w.free to the number of tasks that a job may start in addition to its unfinished ones.
// The task of a vacated slot may still run, so it counts.
func (w *want) limit(used []*slot, vacated int) {
	spec := w.service.GetSpec()
	if w.free = -1; spec.GetMaxConcurrent() == 0 {
		return
	}
	w.free = max(0, int(spec.GetMaxConcurrent())-vacated)
	for _, x := range used {
		if !x.current.GetStatus().GetState().Ended() || !x.changed && !w.over(x.current) {
			w.free = max(0, w.free-1)
		}
	}
}

// begins reports whether the service may start another task. If so, it counts that task against
// w.free.
func (w *want) begins() bool {
	if w.free == 0 {
		return false
	}
	if w.free > 0 {
		w.free--
	}
	return true
}

// bound returns a copy of the group that is constrained to the given node.
func (g *group) bound(node string) *group {
	alone := *g
	only, _ := scheduler.ParseConstraint("node.id==" + node)
	alone.TaskIDs, alone.Constraints = nil, append(slices.Clone(g.Constraints), only)
	return &alone
}

package orchestrator

import (
	"warden/api"
	"warden/scheduler"
)

// rebalance marks the tasks that should move to other nodes while the service is being rebalanced.
// It asks the scheduler where it would place the tasks that predate the rebalance. If a node has
// more of those tasks than the scheduler would give it, the tasks in its lowest slots are marked.
// roll then replaces them according to the update policy. Each slot moves at most once, so the
// rebalance always ends.
func (r *reconciler) rebalance(w *want, used []*slot) {
	status := w.service.GetUpdateStatus()
	if w.paused || !status.GetRebalances() || status.GetState() != api.UpdateState_UPDATE_UPDATING {
		return
	}
	var here []*slot
	var running, tasks []*api.Task
	var ids []string // IDs of the tasks to place
	waits := 0       // how many of ids have no node yet
	// By node ID, has counts the current tasks, and spare counts the current tasks that may move.
	has, spare := make(map[string]int), make(map[string]int)
	for _, x := range used {
		t, n := x.current, r.cluster.host(x.current.GetNodeId())
		running = append(running, t)
		has[t.GetNodeId()]++
		takesTasks := n != nil && n.Active && !n.Moving && n.Ready && !n.needsUpgrade()
		if w.stays(t) && t.GetStatus().GetState() == api.TaskState_TASK_RUNNING && !x.changed && takesTasks {
			here, ids = append(here, x), append(ids, t.GetId())
			spare[n.ID]++
		} else if t.Holds() {
			tasks = append(tasks, t)
		} else if !t.GetStatus().GetState().Ended() { // a waiting task needs a place of its own
			ids = append(ids, t.GetId())
			waits++
		}
	}
	if len(here) == 0 {
		return
	}
	zone, others := r.cluster.others(w)
	// The service's own tasks that are not current are left out, because they are about to stop.
	tasks = append(tasks, others...)
	g := r.cluster.wanted(w).Group
	if g.Strategy == scheduler.Random { // with this strategy, no node is better than another
		return
	}
	g.TaskIDs = ids
	against := r.cluster.failures.count(r.in.Now, map[string]*api.TaskSpec{w.service.GetId(): w.spec}, running)
	nodes := r.cluster.list(zone, tasks, against, len(g.Ports) > 0, volumes{})
	// Among equally good nodes, prefer a node that already has a task, so that the task stays.
	for i := range nodes {
		nodes[i].Favour = has[nodes[i].ID]
	}
	placed, unplaced := scheduler.Place(nodes, []scheduler.Group{g})
	if len(unplaced) > 0 { // a task that leaves its node might find no other node
		return
	}
	var open []string // node IDs, once for each task that the node should gain
	for _, p := range placed {
		if spare[p.NodeID]--; spare[p.NodeID] < 0 {
			open = append(open, p.NodeID)
		}
	}
	open = open[:max(0, len(open)-waits)]
	for _, x := range here {
		if id := x.current.GetNodeId(); spare[id] > 0 && len(open) > 0 {
			spare[id]--
			x.changed, x.up, x.to, open = true, false, open[0], open[1:]
		}
	}
}

// others returns the IDs of the nodes in the service's zone, and the tasks of other services on
// those nodes.
func (c *cluster) others(w *want) (nodes []string, tasks []*api.Task) {
	for _, id := range c.ids() {
		if h := c.host(id); h != nil && h.Zone == w.spec.GetZone() {
			nodes = append(nodes, id)
			for _, t := range c.tasks(id) {
				if t.GetServiceId() != w.service.GetId() {
					tasks = append(tasks, t)
				}
			}
		}
	}
	return nodes, tasks
}

// settle assigns the slot's new task to the node that rebalance has chosen, if any. A task that
// must wait for the end of its predecessor is left to the scheduler.
func (x *slot) settle(now int64) {
	if x.to != "" && !x.current.GetSpec().NeedsFence() {
		x.current.NodeId, x.current.Status = x.to, &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED, TimeNs: now}
	}
}

// stays reports whether the service's latest update is a rebalance and the task was created before
// that rebalance began.
func (w *want) stays(t *api.Task) bool {
	status := w.service.GetUpdateStatus()
	return status.GetRebalances() && t.GetMeta() != nil && t.GetMeta().GetCreatedNs() < status.GetStartedNs()
}

// gives reports whether t must give way to the other task of its slot when only a rebalance tells
// the two apart. Normally the task from before the rebalance gives way. If the rebalance is paused,
// the new task gives way, unless it is the successor in a handover.
func (w *want) gives(t *api.Task) bool {
	return w.service.GetUpdateStatus().GetRebalances() && w.stays(t) != w.paused && !(w.paused && t.GetMovingSinceNs() != 0)
}

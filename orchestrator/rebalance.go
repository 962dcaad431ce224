package orchestrator

import (
	"slices"

	"warden/api"
	"warden/scheduler"
)

// rebalance marks the tasks that other nodes should have by now, while the service is rebalanced. The scheduler says which nodes
// would get the tasks from before it today. Of those that a node has beyond that, the lowest slots go; roll replaces them as the update policy says. Each slot moves once at most, so that it ends.
func (r *reconciler) rebalance(w *want, used []*slot) {
	status := w.service.GetUpdateStatus()
	if w.paused || !status.GetRebalances() || status.GetState() != api.UpdateState_UPDATE_UPDATING {
		return
	}
	var here []*slot
	var running, tasks []*api.Task
	var ids []string                                         // of the tasks to place
	waits := 0                                               // so many of these have no node yet
	has, spare := make(map[string]int), make(map[string]int) // by node ID: the current tasks, and those of them that may go
	for _, x := range used {
		t, n := x.current, r.cluster.host(x.current.GetNodeId())
		running = append(running, t)
		has[t.GetNodeId()]++
		if w.stays(t) && t.GetStatus().GetState() == api.TaskState_TASK_RUNNING && !x.changed && n != nil && n.Active && !n.Moving && n.Ready {
			here, ids = append(here, x), append(ids, t.GetId())
			spare[n.ID]++
		} else if t.Holds() {
			tasks = append(tasks, t)
		} else if !t.GetStatus().GetState().Ended() { // it waits for a node, which is none of those that the others keep
			ids = append(ids, t.GetId())
			waits++
		}
	}
	if len(here) == 0 {
		return
	}
	zone, others := r.cluster.others(w)
	tasks = append(tasks, others...) // of its own tasks, others than the current ones are about to go
	g := r.cluster.wanted(w).Group
	if g.Strategy == scheduler.Random { // any node is as good
		return
	}
	g.TaskIDs = ids
	against := r.cluster.failures.count(r.in.Now, map[string]*api.TaskSpec{w.service.GetId(): w.spec}, running)
	nodes := r.cluster.list(slices.Values(zone), tasks, against, len(g.Ports) > 0, volumes{})
	for i := range nodes { // of nodes that are as good, one that has a task keeps it
		nodes[i].Favour = has[nodes[i].ID]
	}
	placed, unplaced := scheduler.Place(nodes, []scheduler.Group{g})
	if len(unplaced) > 0 { // one that leaves its node may find no other
		return
	}
	var open []string // the nodes that should have more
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

// others returns the IDs of the nodes in the service's zone, and the tasks that these have of other services.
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

// settle gives the new task of a slot that moves its node.
func (x *slot) settle(now int64) {
	if x.to != "" {
		x.current.NodeId, x.current.Status = x.to, &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED, TimeNs: now}
	}
}

// stays reports whether the task was there before the rebalance of its service that is under way.
func (w *want) stays(t *api.Task) bool {
	status := w.service.GetUpdateStatus()
	return status.GetRebalances() && t.GetMeta() != nil && t.GetMeta().GetCreatedNs() < status.GetStartedNs()
}

// gives reports which of two tasks of a slot gives way where only a rebalance tells them apart: the one that was there, or the new one if the
// rebalance has paused. The successor in a handover does not give way to a paused rebalance.
func (w *want) gives(t *api.Task) bool {
	return w.service.GetUpdateStatus().GetRebalances() && w.stays(t) != w.paused && !(w.paused && t.GetMovingSinceNs() != 0)
}

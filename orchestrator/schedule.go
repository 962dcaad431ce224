package orchestrator

import (
	"cmp"
	"math"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// Schedule returns a step for each waiting task that finds a node, and a step for each task whose
// reason for waiting has changed. next is the command time at which the next backoff ends or
// postponed texts of reasons are due, or 0 if nothing is due.
//
// A task that restarts another, or replaces one with a different spec, waits until the old task has
// stopped. The returned placements are consistent with each other. The store checks each one again,
// because other placements may have been committed in the meantime. Schedule is pure.
func Schedule(in Input) (steps []Step, next int64) {
	c := newCluster(in)
	changed, next := schedule(c, in.Tasks, c.placer(in.Tasks), in.Now, nil)
	for _, t := range changed {
		steps = append(steps, Step{put(t)})
	}
	return steps, next
}

// A placer runs the scheduler on all nodes, with the given failures and volumes.
type placer func([]scheduler.Group, map[string]standing, volumes) ([]scheduler.Placement, []scheduler.Unplaced)

// placer returns a placer that derives the loads of the nodes from the tasks.
func (c *cluster) placer(tasks []*api.Task) placer {
	return func(groups []scheduler.Group, against map[string]standing, volumes volumes) ([]scheduler.Placement, []scheduler.Unplaced) {
		ports := slices.ContainsFunc(groups, func(g scheduler.Group) bool { return len(g.Ports) > 0 })
		return scheduler.Place(c.list(c.ids(), tasks, against, ports, volumes), groups)
	}
}

// schedule implements Schedule for the given tasks, of which it needs only those that
// memory.involved names. It returns updated copies of the tasks that change, but places the tasks
// in c.made without copying them. failures may be nil.
func schedule(c *cluster, tasks []*api.Task, run placer, now int64, failures failures) (changed []*api.Task, next int64) {
	var waits []*api.Task
	stopping := make(map[place][]*api.Task)
	for _, t := range tasks {
		// writers.wait handles a fenced task on a lost node, and tells the operator what to do.
		if t.GetDesiredState() >= api.TaskState_TASK_SHUTDOWN && t.Holds() && !c.fencedAway(t) {
			at := place{t.GetServiceId(), t.GetSlot()}
			stopping[at] = append(stopping[at], t)
		}
	}
	for _, t := range tasks {
		if !waiting(t) {
			continue
		}
		if at := t.GetStartAfterNs(); at > now {
			if next == 0 || at < next {
				next = at
			}
			continue
		}
		if len(stopping) > 0 && slices.ContainsFunc(stopping[place{t.GetServiceId(), t.GetSlot()}], func(old *api.Task) bool { return waitsFor(t, old) }) {
			continue
		}
		waits = append(waits, t)
	}
	if len(waits) == 0 {
		return nil, next
	}
	volumes := c.findVolumes(tasks)
	writers := c.findWriters(tasks, volumes)
	// Tasks that have waited for a hold come first. Tasks that prefer a node (see home) come next,
	// so that they keep the place that they have freed. Then come the tasks that have waited
	// longest. Among tasks of equal age, those of one service stay together.
	slices.SortFunc(waits, func(a, b *api.Task) int {
		return cmp.Or(volumes.turn(a)-volumes.turn(b), compareBool(c.home(b) != "", c.home(a) != ""),
			cmp.Compare(made(a), made(b)),
			cmp.Compare(a.GetServiceId(), b.GetServiceId()),
			cmp.Compare(a.GetSlot(), b.GetSlot()), cmp.Compare(a.GetId(), b.GetId()))
	})
	var groups []*group
	byID := make(map[string]*api.Task, len(waits))
	specs := make(map[string]*api.TaskSpec)
	for _, t := range waits {
		g := c.group(t)
		if g.broken != "" {
			changed = c.appendWaits(changed, t, scheduler.Unfit(scheduler.ClassOther, g.broken))
			continue
		}
		if g.refused.Text != "" {
			changed = c.appendWaits(changed, t, g.refused)
			continue
		}
		if why, until := writers.wait(t, now); why.Text != "" {
			changed = c.appendWaits(changed, t, why)
			if until != 0 {
				next = min(cmp.Or(next, until), until)
			}
			continue
		}
		if why, waits := volumes.waits[t.GetId()]; waits {
			changed = c.appendWaits(changed, t, why)
			continue
		}
		if at := volumes.until[t.GetId()]; at > now {
			next = min(cmp.Or(next, at), at)
			continue
		}
		if t.GetOnlyNode() != "" {
			g = g.bound(t.GetOnlyNode())
		}
		if home := c.home(t); home != "" {
			alone := *g
			alone.TaskIDs, alone.Home = nil, home
			g = &alone
		}
		// The suitable nodes depend on the task's volumes, so each such task gets a group of its
		// own.
		if needs := volumes.needs[t.GetId()]; needs != nil {
			alone := *g
			alone.Volumes, alone.Written = needs, writers.taken(t, needs)
			g = &alone
		}
		if len(g.TaskIDs) == 0 {
			groups = append(groups, g)
			specs[t.GetServiceId()] = t.GetSpec()
		}
		g.TaskIDs = append(g.TaskIDs, t.GetId())
		byID[t.GetId()] = t
	}
	placed, unplaced := run(flat(groups), failures.count(now, specs, tasks), volumes)
	for _, g := range groups { // reset the groups, because the cluster caches them
		g.TaskIDs = nil
	}
	for _, p := range placed {
		t := byID[p.TaskID]
		if !writers.claim(t, p.NodeID) {
			next = now // The next pass finds the task another node, or says why it waits.
			continue
		}
		if c.made[p.TaskID] == nil {
			t = edit(t)
		}
		t.Status.Reset()
		t.NodeId, t.Status.State, t.Status.TimeNs = p.NodeID, api.TaskState_TASK_ASSIGNED, now
		changed = append(changed, t)
	}
	reworded := 0
	for _, u := range unplaced {
		t := byID[u.TaskID]
		if s := t.GetStatus(); s.GetReasonClass() == u.Reason.Class && s.GetMessage() != u.Reason.Text {
			if reworded++; reworded > rewordsMax {
				next = min(cmp.Or(next, math.MaxInt64), now+int64(time.Second))
				continue
			}
		}
		changed = c.appendWaits(changed, t, u.Reason)
	}
	return changed, next
}

// home returns the ID of the node that a waiting task prefers, or "". That is the node of the task
// that it restarts, or the node that has pulled its image. A task that follows a failed successor
// has no such preference.
func (c *cluster) home(t *api.Task) string {
	id := cmp.Or(t.GetRestartsOn(), t.GetPulledOn())
	if t.GetRestarts() > 0 || !c.welcomes(id) {
		return ""
	}
	return id
}

// welcomes reports whether the successor of a task should return to the task's node.
func (c *cluster) welcomes(nodeID string) bool {
	n := c.host(nodeID)
	return n != nil && n.Active && !n.Moving && n.ShortDisk == ""
}

// rewordsMax limits the waiting tasks that get a new text for the same class of reason in one pass.
// The text counts nodes, so each node that comes or goes would otherwise rewrite all waiting tasks.
const rewordsMax = 1000

// made returns when the task was created. For a task that is not committed yet it returns the
// largest time, so that the task sorts last.
func made(t *api.Task) int64 {
	if t.GetMeta() == nil {
		return math.MaxInt64
	}
	return t.GetMeta().GetCreatedNs()
}

// place identifies one slot of one service.
type place struct {
	service string
	slot    uint64
}

// appendWaits appends to changed a copy of t whose status gives the reason for waiting. It appends
// nothing if the status already gives that reason.
func (c *cluster) appendWaits(changed []*api.Task, t *api.Task, why warden.Reason) []*api.Task {
	if t.GetStatus().GetMessage() == why.Text && t.GetStatus().GetReasonClass() == why.Class {
		return changed
	}
	t = edit(t)
	t.Status.State, t.Status.Message, t.Status.ReasonClass = api.TaskState_TASK_PENDING, why.Text, why.Class
	return append(changed, t)
}

// list builds the scheduler's view of the nodes, including the resources that their tasks use. The
// order is arbitrary, because the scheduler sorts the nodes. Occupied host ports are included only
// if ports is true.
func (c *cluster) list(ids []string, tasks []*api.Task, against map[string]standing, ports bool, volumes volumes) []scheduler.Node {
	nodes, at := make([]scheduler.Node, 0, len(ids)), make(map[string]int, len(ids))
	for _, id := range ids {
		if h := c.host(id); h != nil {
			n := h.Node
			n.Volumes, n.Replaceable = volumes.on[id], volumes.replaceable[id]
			n.RecentFailures, n.Unfit, n.ServiceTasks = against[id].failures, against[id].unfit, make(map[string]int)
			if c.addresses != nil {
				n.Addresses = c.addresses(id)
				if h.unplaced { // report the node as having run out of addresses
					n.Can |= scheduler.Connect
					n.Addresses, n.UsedAddresses = 1, 1
				}
			}
			at[id] = len(nodes)
			nodes = append(nodes, n)
		}
	}
	if len(volumes.kept) > 0 {
		tasks = slices.Concat(tasks, volumes.kept)
	}
	for _, t := range tasks {
		i, ok := at[t.GetNodeId()]
		if !ok || !t.Holds() {
			continue
		}
		n, r := &nodes[i], t.GetSpec().GetResources()
		if t.GetAddress() != "" {
			n.UsedAddresses++
		}
		if ports {
			for _, p := range c.portsOf(t.GetServiceId()) {
				if n.Ports == nil {
					n.Ports = make(map[scheduler.Port]bool)
				}
				n.Ports[p] = true
			}
		}
		n.UsedNanoCPUs += r.GetReserveNanoCpus()
		n.UsedMemoryBytes += r.GetReserveMemoryBytes()
		for kind, count := range r.GetGeneric() {
			if n.UsedGeneric == nil {
				n.UsedGeneric = make(map[string]int64)
			}
			n.UsedGeneric[kind] += count
		}
		n.Tasks++
		n.ServiceTasks[t.GetServiceId()]++
		c.keepCompany(n, t)
	}
	return nodes
}

func flat(groups []*group) []scheduler.Group {
	out := make([]scheduler.Group, len(groups))
	for i, g := range groups {
		out[i] = g.Group
	}
	return out
}

package orchestrator

import (
	"cmp"
	"maps"
	"slices"

	"warden/api"
	"warden/scheduler"
)

// involved returns the tasks that schedule needs for the waiting tasks, if the fleet supplies the
// loads of the nodes. These are the tasks that share a slot or a volume with a waiting task, the
// rivals of an exclusive task, and all tasks of a service that keeps failing on a node. The order
// is that of View.PresentTasks.
func (m *memory) involved(c *cluster, waits []*api.Task) (tasks []*api.Task) {
	failing, seen := c.failures.repeated(), make(map[[2]string]bool)
	for _, t := range waits {
		id := t.GetServiceId()
		tasks = append(tasks, m.view.TasksBySlot(id, t.GetSlot())...)
		if failing[id] {
			delete(failing, id)
			tasks = append(tasks, m.view.PresentByService(id)...)
		}
		if key := [2]string{id, ""}; t.GetSpec().GetExclusive() && !seen[key] {
			seen[key] = true
			tasks = append(tasks, m.view.Rivals(t)...)
		}
		for name := range t.Volumes() {
			if key := [2]string{id, name}; !seen[key] {
				seen[key] = true
				for _, v := range c.volumeState().Copies(t, name) {
					tasks = append(tasks, m.view.TasksByVolume(v.GetId())...)
				}
			}
		}
	}
	tasks = slices.DeleteFunc(tasks, (*api.Task).Past)
	slices.SortFunc(tasks, func(a, b *api.Task) int {
		return cmp.Or(cmp.Compare(a.GetServiceId(), b.GetServiceId()),
			cmp.Compare(a.GetSlot(), b.GetSlot()), cmp.Compare(a.GetId(), b.GetId()))
	})
	return slices.Compact(tasks)
}

// placer returns a placer for the nodes as they will be once the steps are applied.
func (m *memory) placer(c *cluster, steps []Step) placer {
	return func(groups []scheduler.Group, against map[string]standing, volumes volumes) ([]scheduler.Placement, []scheduler.Unplaced) {
		// The loads of these nodes hold for this pass only.
		passing := slices.AppendSeq(slices.Collect(maps.Keys(against)), maps.Keys(volumes.on))
		for _, op := range slices.Concat(steps...) {
			passing = append(passing, op.GetPut().GetObject().GetTask().GetNodeId(), m.view.Task(op.GetDelete().GetId()).GetNodeId())
		}
		ids, tasks := m.takeStale(c, passing)
		tasks, _ = after(tasks, steps)
		for _, n := range c.list(ids, tasks, against, true, volumes) {
			m.fleet.Put(n)
		}
		for _, id := range passing {
			m.markLoad(id)
		}
		return m.fleet.Place(groups)
	}
}

// takeStale returns the IDs and the tasks of the nodes that the caller must put into the fleet,
// which include the nodes in more. It takes removed nodes out of the fleet, and clears all marks.
func (m *memory) takeStale(c *cluster, more []string) (ids []string, tasks []*api.Task) {
	for _, id := range more {
		m.markLoad(id)
	}
	ids, m.stale = slices.Sorted(maps.Keys(m.stale)), make(map[string]bool)
	if m.fleet == nil {
		m.fleet = new(scheduler.Fleet)
		return c.ids(), c.present()
	}
	for _, id := range ids {
		if c.host(id) == nil {
			m.fleet.Remove(id)
		} else {
			tasks = append(tasks, c.tasks(id)...)
		}
	}
	return ids, tasks
}

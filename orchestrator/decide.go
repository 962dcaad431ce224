package orchestrator

import (
	"maps"
	"slices"
	"sync"

	"warden"
	"warden/api"
	"warden/store"
)

// clusterOf returns the facts that decisions about the view need.
func (o *Orchestrator) clusterOf(v *store.View) *cluster {
	return &cluster{failures: o.failures, ids: o.nodeIDs,
		record: func(id string) *api.Node { return o.record(v, id) }, live: func(id string) contact { return o.live[id] },
		secret: v.File, exists: versions(v), zone: v.Zone, service: v.Service, services: v.Services,
		strategy: v.Cluster().GetPlacementStrategy(), opens: opens(v), tasks: v.TasksByNode, volumes: v.VolumesByName,
		slot:   v.TasksBySlot,
		volume: v.Volume, named: v.ServiceByName, secretNamed: v.SecretByName, present: sync.OnceValue(v.PresentTasks),
		tombstones: sync.OnceValue(v.Tombstones), leases: o.cfg.Leases, stolen: stolen(v),
		addresses: addresses(v), version: v.ApplyVersion(), settings: v.Cluster()}
}

// nodeIDs returns the sorted IDs of all nodes. The caller must not modify the result.
func (o *Orchestrator) nodeIDs() []string {
	if o.sorted == nil {
		o.sorted = slices.Clip(slices.Sorted(maps.Keys(o.nodes)))
	}
	return o.sorted
}

// decide returns the steps for the services in todo and for all waiting tasks. New tasks are
// scheduled in the same pass, so that one operation both creates and places a task.
func (o *Orchestrator) decide(v *store.View, now int64, todo work) []Step {
	// Without a memory of this view, the pass reads all that it needs.
	m, recalls := &o.memory, o.memory.recalls(v)
	c := o.clusterOf(v)
	if recalls {
		c.hosts, c.company, c.skipped = m.hosts, m.company, make(map[string]settledSlots)
		defer func() { m.company = c.company }()
	}
	c.slots = o.slots
	defer func() { o.slots = c.slots }()
	in := Input{Now: now, NewID: warden.NewID}
	if todo.all {
		in.Services, in.Tasks = v.Services(), v.Tasks()
	} else {
		for id, at := range o.wakes {
			if at <= now {
				todo.service(id)
			}
		}
		for id := range o.short {
			todo.service(id)
		}
		for _, id := range slices.Sorted(maps.Keys(todo.services)) {
			if s := v.Service(id); s != nil {
				in.Services = append(in.Services, s)
			}
			if tasks, settled, ok := m.unsettled(c, v, id, now); ok {
				if slots := todo.history(v, id); slots != nil {
					tasks = slices.DeleteFunc(tasks, func(t *api.Task) bool { return t.Past() && !slots[t.GetSlot()] })
				}
				in.Tasks, c.skipped[id] = append(in.Tasks, tasks...), settled
			} else {
				in.Tasks = append(in.Tasks, todo.tasks(v, id)...)
			}
			delete(o.wakes, id)
			delete(o.rolling, id)
			delete(o.global, id)
			delete(o.short, id)
		}
	}
	r := reconcile(in, c)
	maps.Copy(o.wakes, r.wakes)
	maps.Copy(o.rolling, r.rolling)
	maps.Copy(o.global, r.global)
	maps.Copy(o.short, r.short)
	steps := r.steps()
	o.starts = 0
	if len(o.waiting) == 0 && len(r.starts) == 0 && len(r.ends) == 0 {
		return steps
	}
	tasks, run := in.Tasks, placer(nil)
	switch {
	case todo.all:
	// The fleet does not follow the address blocks, which matter once the pools are used up.
	case recalls && c.addresses == nil && len(o.waiting)+len(steps) <= fewTasks:
		tasks, run = m.involved(c, o.waits(v, steps)), m.placer(c, steps)
	default:
		tasks = c.present()
	}
	tasks, c.made = after(tasks, steps)
	if run == nil {
		run = c.placer(tasks)
	}
	placed, next := schedule(c, tasks, run, now, o.failures)
	o.starts = next
	for _, t := range placed {
		if foundNoNode(t) && o.rolling[t.GetServiceId()] {
			o.short[t.GetServiceId()] = true
		}
		if create := c.made[t.GetId()].GetPut(); create == nil {
			steps = append(steps, Step{put(t)})
		} else if create.GetObject().GetTask() != t {
			create.Object = store.Wrap(t)
		}
	}
	nodeByNode(steps)
	c.companyFirst(steps, placed)
	return steps
}

// fewTasks is the most tasks for which a pass searches the slots and nodes one by one. For more
// tasks, the pass scans all tasks once.
const fewTasks = 2000

// waits returns the tasks that wait for a node, before or after the steps.
func (o *Orchestrator) waits(v *store.View, steps []Step) (tasks []*api.Task) {
	for id := range o.waiting {
		tasks = append(tasks, v.Task(id))
	}
	for _, op := range slices.Concat(steps...) {
		tasks = append(tasks, op.GetPut().GetObject().GetTask())
	}
	return slices.DeleteFunc(tasks, func(t *api.Task) bool { return !waiting(t) })
}

// after returns the tasks as they will be once the steps are applied. It also returns the
// operations that create new tasks, by task ID.
func after(tasks []*api.Task, steps []Step) ([]*api.Task, map[string]*api.Operation) {
	if len(steps) == 0 {
		return tasks, nil
	}
	changed, made := make(map[string]*api.Task), make(map[string]*api.Operation, len(steps))
	out := make([]*api.Task, 0, len(tasks)+len(steps))
	for _, step := range steps {
		for _, op := range step {
			t := op.GetPut().GetObject().GetTask()
			switch {
			case t == nil:
				changed[op.GetDelete().GetId()] = nil
			case op.GetPut().GetExpect() == 0:
				made[t.GetId()] = op
				out = append(out, t)
			default:
				changed[t.GetId()] = t
			}
		}
	}
	for _, t := range tasks {
		if next, ok := changed[t.GetId()]; ok {
			t = next
		}
		if t != nil {
			out = append(out, t)
		}
	}
	return out, made
}

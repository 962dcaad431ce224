package feed

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
)

// roster holds the tasks of a service with published ports, for the nodes of the service's own
// zone. The zone's scope of ports lists these tasks, unless they are split into subsets.
//
// Other zones always get all tasks. They often have too few nodes to reach every task otherwise.
// And a node cannot end its connections to a task that it does not hear of. Such a connection could
// reach the next task with the same address, which may publish its ports only in its own zone.
type roster struct {
	zone     string
	replicas int
	service  *api.ServiceEndpoint
	tasks    map[string]*backend // by ID
	changed  map[string]*backend // by ID: the versions at the last settle; nil for a new task
	split    *split              // nil while the scope lists the tasks
}

// split holds the subsets of one service.
type split struct {
	own map[string]*list // the tasks of each node, by node ID
	// These lists lag behind the roster until the next call of regroup.
	all    *list
	groups []*list
	added  []*backend // since that call
}

// size returns the number of tasks that decides the number of subsets. It prefers a number that
// stays the same while tasks are replaced: that of the replicas, or that of the zone's nodes for a
// global service that runs on nearly all of them.
func (r *roster) size(c *census) int {
	if len(r.tasks) <= 2*r.replicas {
		return r.replicas
	}
	if nodes := c.in(1)[0]; len(r.tasks) >= nodes*9/10 && len(r.tasks) <= nodes*11/10 {
		return nodes
	}
	return len(r.tasks)
}

// publish creates, updates or removes the roster of a service. s is nil if the service is gone. It
// reports whether the roster is new, and so needs the service's tasks.
func (w *world) publish(id string, s *api.Service) (isNew bool) {
	r, zone := w.rosters[id], s.GetSpec().GetTask().GetZone()
	entry := portsFor(s, zone)
	if r != nil && (entry == nil || r.zone != zone) {
		scope := network.PortsScope(r.zone)
		w.put(scope, name{aService, id}, nil)
		for task := range r.tasks {
			w.put(scope, name{aTask, task}, nil)
		}
		w.setSplit(r, nil)
		delete(w.rosters, id)
		delete(w.large, r)
		r = nil
	}
	if entry == nil {
		return false
	}
	if isNew = r == nil; isNew {
		r = &roster{zone: zone, tasks: map[string]*backend{}}
		w.rosters[id] = r
	}
	r.service, r.replicas, w.unsettled[r] = entry, int(s.GetSpec().GetReplicas()), true
	return isNew
}

// enrol puts a task on the roster of its service. A nil entry takes the task off.
func (w *world) enrol(v view, service, id string, t *api.Task, entry *api.TaskEndpoint) {
	r := w.rosters[service]
	if r == nil {
		return
	}
	old, hasRun := r.tasks[id], t.GetStatus().GetState() >= api.TaskState_TASK_RUNNING
	if old == nil && entry == nil || old != nil && old.hasRun == hasRun && proto.Equal(old.entry, entry) {
		return
	}
	if r.changed == nil {
		r.changed = map[string]*backend{}
	}
	r.changed[id], w.unsettled[r] = old, true
	if old != nil {
		old.outdated = true
		w.urgent = w.urgent || entry == nil || old.entry.Ready
	}
	if entry == nil {
		delete(r.tasks, id)
		return
	}
	number := t.GetSlot()
	if t.GetOnlyNode() != "" {
		number = uint64(v.Node(t.GetNodeId()).GetNetwork().GetNumber())
	}
	r.tasks[id] = &backend{key: keyOf(number), node: t.GetNodeId(), entry: entry,
		ready: entry.Ready, hasClosed: len(entry.Silent) > 0 && !entry.Checked, hasRun: hasRun}
}

// count adds a node to the census of its zone, or takes it off if by is -1.
func (w *world) count(n node, by int) {
	if !n.takesSubsets {
		return
	}
	if w.census[n.zone] == nil {
		w.census[n.zone] = new(census)
	}
	w.census[n.zone][n.group(groupsMax)] += by
	for r := range w.large {
		if r.zone == n.zone {
			w.unsettled[r] = true
		}
	}
}

func (n node) group(groups int) int { return groupOf(keyOf(uint64(n.peer.GetNumber())), groups) }

// settle passes the changes of a roster on to its scope or to its subsets.
func (w *world) settle(r *roster) {
	if delete(w.large, r); max(r.replicas, len(r.tasks)) > wholeMax/2 {
		w.large[r] = true
	}
	groups, scope, service := 1, network.PortsScope(r.zone), r.service
	if c := w.census[r.zone]; c != nil && w.large[r] {
		groups = c.groupsFor(r.size(c))
	}
	changed, s := r.changed, r.split
	if r.changed = nil; (groups > 1) != (s != nil) {
		all := maps.Clone(r.tasks)
		maps.Copy(all, changed)
		if changed, s = all, nil; groups > 1 {
			s = &split{own: map[string]*list{}}
		}
	}
	for id := range changed {
		if b := r.tasks[id]; b != nil && s == nil {
			w.put(scope, name{aTask, id}, b.entry)
		} else {
			w.put(scope, name{aTask, id}, nil)
		}
	}
	if s != nil {
		s.update(changed, r.tasks)
		service = api.Shallow(service)
		service.Subsets = uint32(groups)
	}
	w.put(scope, name{aService, service.ServiceId}, service)
	w.setSplit(r, s)
	if s != nil && len(s.groups) != groups {
		s.groups = make([]*list, groups)
		w.regroup(r)
	}
}

// setSplit tells the roster's scope that the subsets have changed. s is nil if there are none.
func (w *world) setSplit(r *roster, s *split) {
	if r.split == nil && s == nil {
		return
	}
	scope := w.scope(network.PortsScope(r.zone))
	delete(scope.splits, r.split)
	if delete(scope.ungrouped, r); s != nil {
		scope.splits[s], scope.ungrouped[r] = true, true
	}
	r.split, scope.splitAfter, w.changed[scope] = s, w.after, true
}

// update replaces the old versions of the changed tasks with their versions in current.
func (s *split) update(changed, current map[string]*backend) {
	byNode := map[string][]*backend{}
	for _, old := range changed {
		if old != nil {
			byNode[old.node] = nil
		}
	}
	for id := range changed {
		if b := current[id]; b != nil {
			s.added, byNode[b.node] = append(s.added, b.encode()), append(byNode[b.node], b)
		}
	}
	for id, tasks := range byNode {
		if s.own[id] = s.own[id].updated(tasks); len(s.own[id].tasks) == 0 {
			delete(s.own, id)
		}
	}
}

// regroup brings the subsets of a roster up to date. Its cost is linear in the size of the service,
// so the feed calls it only when it announces the changes.
func (w *world) regroup(r *roster) {
	s, scope := r.split, w.scope(network.PortsScope(r.zone))
	s.all, s.added = s.all.updated(s.added), nil
	for g, tasks := range w.census[r.zone].subsets(s.all.tasks, r.service.Ports, len(s.groups)) {
		s.groups[g] = s.groups[g].with(tasks)
	}
	delete(scope.ungrouped, r)
}

package dashboard

import (
	"context"
	"maps"
	"slices"
	"time"

	"warden/api"
)

// readServices reads the services and their tasks.
func (r *reader) readServices(ctx context.Context, c changes) error {
	if err := refresh(ctx, r, r.withQuietServices(c), api.Kind_KIND_SERVICE, (*api.Object).GetService, &r.services); err != nil {
		return err
	}
	if c.all {
		r.tasks = nil
		if err := r.readTasks(ctx, nil, nil); err != nil {
			return err
		}
		return r.readOldSpecs(ctx)
	}
	whole, some, ids := r.tasksToRead(c)
	if len(whole)+len(some) == 0 {
		return nil
	}
	if len(whole) > 0 {
		if err := r.readTasks(ctx, whole, nil); err != nil {
			return err
		}
	}
	if len(some) > 0 {
		if err := r.readTasks(ctx, some, ids); err != nil {
			return err
		}
	}
	return r.readOldSpecs(ctx)
}

// withQuietServices returns the changed services, and those that may have changed without an event.
// The store reports neither all progress of an update, nor the number of a global service's nodes,
// nor the rounds of a job.
func (r *reader) withQuietServices(c changes) changes {
	if c.all {
		return c
	}
	isStill := r.status.GetAppliedIndex() == r.servicesIndex && c.count == 0
	r.servicesIndex = r.status.GetAppliedIndex()
	ids := map[string]bool{}
	maps.Copy(ids, c.ids[api.Kind_KIND_SERVICE])
	for id, s := range r.services {
		state, due := s.GetUpdateStatus().GetState(), r.renewals[id].GetDueNs()
		// No record changes when a round becomes due and other tasks delay it.
		if due != 0 && due <= time.Now().UnixNano() ||
			!isStill && (state.Ongoing() || state.Paused() || s.GetSpec().GetMode().Global() || s.GetRounds() != nil || c.touchFilesOf(s)) {
			ids[id] = true
		}
	}
	return changes{ids: map[api.Kind]map[string]bool{api.Kind_KIND_SERVICE: ids}}
}

// tasksToRead returns the services of which all tasks must be read again, and those of which only
// the tasks with the IDs have changed.
func (r *reader) tasksToRead(c changes) (whole, some, ids map[string]bool) {
	whole, some, ids = map[string]bool{}, map[string]bool{}, map[string]bool{}
	// A change of a service, or of one of its files, can make its tasks outdated without an event.
	maps.Copy(whole, c.ids[api.Kind_KIND_SERVICE])
	named := map[string][]string{} // A removed service with tasks may have the name of a new one.
	for id, s := range r.services {
		named[s.GetSpec().GetName()] = []string{id}
		if c.touchFilesOf(s) {
			whole[id] = true
		}
	}
	for id, lines := range r.tasks {
		if name := taskOf(lines[0]).GetServiceName(); r.services[id] == nil {
			named[name] = append(named[name], id)
		}
	}
	for id, name := range c.tasks {
		for _, service := range named[name] {
			if !whole[service] {
				some[service], ids[id] = true, true
			}
		}
	}
	if byID(ids) == nil {
		maps.Copy(whole, some)
		return whole, nil, nil
	}
	return whole, some, ids
}

// readTasks replaces the tasks that belong to the services and have the IDs. A nil set selects all.
func (r *reader) readTasks(ctx context.Context, services, ids map[string]bool) error {
	request := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: slices.Collect(maps.Keys(services))}
	if ids != nil {
		request.Filters = byID(ids)
	}
	lines, err := r.browse(ctx, request)
	if err != nil {
		return err
	}
	next := make(map[string][]*api.Line, len(r.tasks))
	for service, had := range r.tasks {
		if services[service] {
			had = slices.DeleteFunc(slices.Clone(had), func(l *api.Line) bool { return ids == nil || ids[taskOf(l).GetId()] })
		}
		if len(had) > 0 {
			next[service] = had
		}
	}
	for _, l := range lines {
		service := taskOf(l).GetServiceId()
		next[service] = append(next[service], l)
	}
	for service := range services {
		slices.SortFunc(next[service], func(a, b *api.Line) int { return api.CompareTasks(taskOf(a), taskOf(b)) })
	}
	r.tasks = next
	return nil
}

func taskOf(l *api.Line) *api.Task { return l.GetObject().GetTask() }

// specKey identifies a spec that the tasks of a service were made from.
type specKey struct {
	service string
	version uint64
}

func isOrphan(t *api.Task) bool { return t.GetStatus().GetState() == api.TaskState_TASK_ORPHANED }

// specOf returns the whole spec of a task. The lines of tasks have only the image and the zone,
// because a copy for each task would make the list many times longer. specOf may return nil for a
// task that has an earlier spec, unless the task holds a node or is orphaned.
func (r *records) specOf(t *api.Task) *api.TaskSpec {
	if s := r.services[t.GetServiceId()]; s != nil && s.GetSpecVersion() == t.GetSpecVersion() {
		return s.GetSpec().GetTask()
	}
	return r.oldSpecs[specKey{t.GetServiceId(), t.GetSpecVersion()}]
}

// readOldSpecs reads one whole task for each earlier spec that may still be in use.
func (r *reader) readOldSpecs(ctx context.Context) error {
	next := map[specKey]*api.TaskSpec{}
	for service, lines := range r.tasks {
		s := r.services[service]
		for _, l := range lines {
			t := taskOf(l)
			key := specKey{service, t.GetSpecVersion()}
			if !t.Holds() && !isOrphan(t) || s != nil && s.GetSpecVersion() == key.version || next[key] != nil {
				continue
			}
			if next[key] = r.oldSpecs[key]; next[key] != nil {
				continue
			}
			found, err := r.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Whole: true, Reference: t.GetId()})
			if err != nil {
				return err
			}
			if len(found) > 0 {
				next[key] = taskOf(found[0]).GetSpec()
			}
		}
	}
	r.oldSpecs = next
	return nil
}

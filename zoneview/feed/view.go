package feed

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store"
	"warden/zoneview"
)

// view computes the lines of one zone from the state. It does no I/O, and is not safe for
// concurrent use.
type view struct {
	zone    string
	index   uint64
	lines   map[zoneview.Key]*api.Line
	changed map[zoneview.Key]bool // since the last call of takeChanged

	services      map[string]*service       // the zone's services, by ID
	contributions map[string]contribution   // by task ID
	states        map[string]*api.NodeState // as shown, for each node of the zone
	// spec and shownSpec are the spec of the last task, as stored and as shown.
	spec, shownSpec *api.TaskSpec
}

// service holds what is needed to keep a service's rollout up to date without visiting all tasks.
type service struct {
	shown    *api.Service
	resolved *api.Service // with the versions of secrets and configs that a new task gets
	behind   func(*api.Task) bool
	// running, updated and done are the sums of the contributions of the service's tasks.
	running, updated, done uint64
}

// contribution is what one task adds to the rollout of a service.
type contribution struct {
	of                     *service
	running, updated, done uint64
}

func newView(zone string) *view {
	return &view{zone: zone, lines: map[zoneview.Key]*api.Line{}, changed: map[zoneview.Key]bool{},
		services: map[string]*service{}, contributions: map[string]contribution{}, states: map[string]*api.NodeState{}}
}

func (w *view) takeChanged() map[zoneview.Key]bool {
	changed := w.changed
	w.changed = map[zoneview.Key]bool{}
	return changed
}

// set replaces a line, or removes it if line is nil.
func (w *view) set(kind api.Kind, id string, line *api.Line) {
	key := zoneview.Key{Kind: kind, ID: id}
	switch old := w.lines[key]; {
	case proto.Equal(old, line):
		return
	case line == nil:
		delete(w.lines, key)
	default:
		w.lines[key] = line
	}
	w.changed[key] = true
}

func (w *view) object(kind api.Kind, id string) *api.Object {
	return w.lines[zoneview.Key{Kind: kind, ID: id}].GetObject()
}

// ids is a set of IDs.
type ids map[string]bool

// update brings the lines that depend on the changed records up to date with v.
func (w *view) update(v *store.View, changes store.Changes) {
	w.index = v.Index()
	due := map[api.Kind]ids{api.Kind_KIND_NODE: {}, api.Kind_KIND_NETWORK: {}, api.Kind_KIND_SERVICE: {}, api.Kind_KIND_TASK: {}}
	services, tasks := due[api.Kind_KIND_SERVICE], due[api.Kind_KIND_TASK]
	if changes.Resync {
		for key := range w.lines {
			due[key.Kind][key.ID] = true
		}
		add(due[api.Kind_KIND_NODE], v.Nodes())
		add(due[api.Kind_KIND_NETWORK], v.Networks())
		add(services, v.Services())
		add(tasks, v.Tasks())
	}
	for _, key := range changes.Keys {
		if of := due[key.Kind]; of != nil {
			of[key.ID] = true
		} else { // A new version of a secret or config outdates tasks.
			add(services, slices.Collect(v.ServicesBySecret(key.ID)))
		}
	}
	for id := range due[api.Kind_KIND_NETWORK] {
		w.network(id, v.Network(id))
	}
	for id := range due[api.Kind_KIND_NODE] {
		if w.node(id, v.Node(id)) {
			add(tasks, v.TasksByNode(id))
		}
	}
	for id := range services {
		if w.service(v, id) {
			add(tasks, v.TasksByService(id))
		}
	}
	// Tasks that follow each other often share a spec, so visit them by service.
	byService := map[string][]string{}
	for id := range tasks {
		of := v.Task(id).GetServiceId()
		if old := w.object(api.Kind_KIND_TASK, id).GetTask(); old != nil {
			of = old.ServiceId
		}
		byService[of] = append(byService[of], id)
	}
	for of, ids := range byService {
		services[of] = true
		for _, id := range ids {
			w.task(id, v.Task(id))
		}
	}
	for id := range services {
		var line *api.Line
		if s := w.services[id]; s != nil {
			line = &api.Line{Object: store.Wrap(s.shown), Rollout: &api.Rollout{Total: s.resolved.Wanted(), Running: s.running, Updated: s.updated, Done: s.done}}
		}
		w.set(api.Kind_KIND_SERVICE, id, line)
	}
}

func add[R store.Record](to ids, records []R) {
	for _, r := range records {
		to[r.GetId()] = true
	}
}

// has reports whether the record exists and belongs in the view.
func (w *view) has(r store.Record) bool {
	return r.GetId() != "" && zoneview.InZone(store.Wrap(r), w.zone)
}

func (w *view) network(id string, n *api.Network) {
	var line *api.Line
	if w.has(n) {
		line = &api.Line{Object: store.Wrap(zoneview.Network(n, w.zone))}
	}
	w.set(api.Kind_KIND_NETWORK, id, line)
}

// node updates a node's line, and reports whether the lines of its tasks need another host name.
func (w *view) node(id string, n *api.Node) (renamed bool) {
	var line *api.Line
	if w.has(n) {
		if w.states[id] == nil {
			w.states[id] = &api.NodeState{NodeId: id}
		}
		line = &api.Line{Object: store.Wrap(zoneview.Node(n)), Node: w.states[id]}
	} else {
		delete(w.states, id)
	}
	renamed = w.object(api.Kind_KIND_NODE, id).GetNode().GetHostname() != line.GetObject().GetNode().GetHostname()
	w.set(api.Kind_KIND_NODE, id, line)
	return renamed
}

// setStates takes over the leader's knowledge of the zone's nodes.
func (w *view) setStates(states []*api.NodeState) {
	for _, s := range states {
		if id := s.GetNodeId(); w.states[id] != nil {
			w.states[id] = zoneview.NodeState(s)
			w.set(api.Kind_KIND_NODE, id, &api.Line{Object: w.object(api.Kind_KIND_NODE, id), Node: w.states[id]})
		}
	}
}

// service updates the entry of a service in w.services, but not its line. It reports whether all
// tasks of the service must be judged again.
func (w *view) service(v *store.View, id string) (judge bool) {
	record, s := v.Service(id), w.services[id]
	if !w.has(record) {
		delete(w.services, id)
		return s != nil
	}
	if s == nil {
		s = &service{}
		w.services[id] = s
	}
	resolved := api.Shallow(record)
	resolved.Spec = api.Shallow(record.Spec)
	resolved.Spec.Task = api.Resolve(record.Spec.Task, func(id string) uint64 { return v.File(id).GetCurrentVersion() })
	judge = !proto.Equal(s.resolved.GetSpec().GetTask(), resolved.Spec.Task)
	shown := zoneview.Service(record)
	if !judge { // The tasks go on sharing the spec.
		shown.Spec.Task = s.shown.Spec.Task
	}
	s.shown, s.resolved, s.behind = shown, resolved, resolved.Outdated(resolved.Spec.Task)
	return judge
}

// task updates a task's line, and its contribution to the rollout of its service.
func (w *view) task(id string, t *api.Task) {
	if old, counted := w.contributions[id]; counted {
		old.of.running, old.of.updated, old.of.done = old.of.running-old.running, old.of.updated-old.updated, old.of.done-old.done
		delete(w.contributions, id)
	}
	if !w.has(t) {
		w.set(api.Kind_KIND_TASK, id, nil)
		return
	}
	s := w.services[t.ServiceId]
	line := &api.Line{Object: store.Wrap(zoneview.Task(t, w.shown(t.Spec, s))), Hostname: w.object(api.Kind_KIND_NODE, t.NodeId).GetNode().GetHostname()}
	if s != nil {
		line.Current = new(!s.behind(t))
		r := api.RolloutOf(s.resolved, slices.Values([]*api.Task{t}), func(string) uint64 { return 0 }, nil)
		w.contributions[id] = contribution{s, r.Running, r.Updated, r.Done}
		s.running, s.updated, s.done = s.running+r.Running, s.updated+r.Updated, s.done+r.Done
	}
	w.set(api.Kind_KIND_TASK, id, line)
}

// shown returns the spec of a task of s as shown. If the result equals the spec of s or of the last
// task, it is that very spec, so that sets send it once. s may be nil.
func (w *view) shown(spec *api.TaskSpec, s *service) *api.TaskSpec {
	if spec == w.spec {
		return w.shownSpec
	}
	switch shown := zoneview.TaskSpec(spec); {
	case s != nil && proto.Equal(shown, s.shown.Spec.Task):
		w.shownSpec = s.shown.Spec.Task
	case !proto.Equal(shown, w.shownSpec):
		w.shownSpec = shown
	}
	w.spec = spec
	return w.shownSpec
}

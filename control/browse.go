package control

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

// Bounds of a streamed list: with them it costs the manager the same, however long it is and however slowly it is read.
const (
	pieceLines = referencesMax    // of one message
	pieceBytes = 256 << 10        // a message ends with the line that reaches this
	viewHeld   = 10 * time.Second // how long one view is kept for one list: it keeps all that is replaced meanwhile in memory
	queueTasks = 8192             // tasks that are sorted at a time, where no index has their order
)

// browse streams the lines of a list. It answers from this replica, once that has what the leader had at a proof of its leadership which
// began after the call (ReadIndex; Ongaro, section 6.4): so a list is as new as one that the leader makes, and costs the leader one
// short call. All lines are of one state where the reader takes the list within viewHeld. The rest of a longer one is of newer states: a
// record that stays is there exactly once, as it was when its piece was made; one that comes or goes meanwhile may be there or not. What
// the leader alone knows of nodes, their liveness above all, is as of each piece.
func (s *call) browse(ctx context.Context, r *api.BrowseRequest, send func(*api.BrowseReply) error) error {
	if err := checkBrowse(r); err != nil {
		return err
	}
	if !r.Local {
		if err := s.catchUp(ctx); err != nil {
			return err
		}
	}
	var view held
	defer view.drop()
	l := lister{r: r}
	for first := true; ; first = false {
		reply, more := l.next(view.get(s.cfg.Store.View), first)
		if r.Kind == api.Kind_KIND_NODE {
			if err := s.addStates(ctx, r.Local, reply.Lines); err != nil {
				return err
			}
		}
		if err := send(reply); err != nil || !more {
			return err
		}
	}
}

func checkBrowse(r *api.BrowseRequest) error {
	const op = "listing"
	keys := api.FilterKeys(r.Kind)
	switch {
	case len(keys) == 0:
		return warden.Errorf(warden.CodeInvalid, op, "there is no list of kind %d", r.Kind)
	case len(r.Nodes) > 0 && r.Kind != api.Kind_KIND_TASK, len(r.Services) > 0 && r.Kind != api.Kind_KIND_TASK && r.Kind != api.Kind_KIND_SERVICE:
		return warden.Errorf(warden.CodeInvalid, op, "a list of each %s has no such part", store.Noun(r.Kind))
	}
	for _, f := range r.Filters {
		if !slices.Contains(keys, f.GetKey()) {
			return warden.Errorf(warden.CodeInvalid, op, "a list of each %s has no filter %q", store.Noun(r.Kind), warden.Clip(f.GetKey()))
		}
	}
	return nil
}

// onLeaderNow runs List on the leader, wherever that is.
func (s *call) onLeaderNow(ctx context.Context, r *api.ListRequest) (*api.ListReply, error) {
	reply, err := s.As(s.actor).List(ctx, r)
	return reply, api.FromError(err)
}

// catchUp returns once this replica has all that was acknowledged before the call, by whichever leader.
func (s *call) catchUp(ctx context.Context) error {
	reply, err := s.onLeaderNow(ctx, &api.ListRequest{Kind: api.Kind_KIND_CLUSTER})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, forwardFor)
	defer cancel()
	return s.cfg.Store.WaitApplied(ctx, reply.Index)
}

// addStates puts into the lines what the leader sees of their nodes; with local, what this manager does.
func (s *call) addStates(ctx context.Context, local bool, lines []*api.Line) error {
	ids := make([]string, len(lines))
	for i, l := range lines {
		ids[i] = l.Object.GetNode().GetId()
	}
	if len(ids) == 0 {
		return nil
	}
	var byID map[string]*api.NodeState
	if local {
		byID = statesByID(s.cfg.Cluster.NodeStates(ids))
	} else {
		var err error
		if byID, err = statesAt(ctx, ids, s.onLeaderNow); err != nil {
			return err
		}
	}
	for i, l := range lines {
		l.Node = byID[ids[i]]
	}
	return nil
}

func statesByID(states []*api.NodeState) map[string]*api.NodeState {
	byID := make(map[string]*api.NodeState, len(states))
	for _, st := range states {
		byID[st.GetNodeId()] = st
	}
	return byID
}

// statesAt asks the leader what it sees of the nodes, of as many at a time as one answer holds.
func statesAt(ctx context.Context, ids []string, leader func(context.Context, *api.ListRequest) (*api.ListReply, error)) (map[string]*api.NodeState, error) {
	var all []*api.NodeState
	for some := range slices.Chunk(ids, referencesMax) {
		reply, err := leader(ctx, &api.ListRequest{Kind: api.Kind_KIND_NODE, References: some, States: true})
		if warden.CodeOf(err) == warden.CodeNotFound { // a released leader looks for their records, too, and one was removed just now
			reply, err = leader(ctx, &api.ListRequest{Kind: api.Kind_KIND_NODE})
		}
		if err != nil {
			return nil, err
		}
		all = append(all, reply.Nodes...)
	}
	return statesByID(all), nil
}

// held is the view that a list is made from, for viewHeld. The zero value has none.
type held struct {
	view  atomic.Pointer[store.View]
	timer *time.Timer
}

// get returns the view, or where there is none any more the present one, and keeps that.
func (h *held) get(present func() *store.View) *store.View {
	if v := h.view.Load(); v != nil {
		return v
	}
	v := present()
	h.view.Store(v)
	h.timer = time.AfterFunc(viewHeld, func() { h.view.Store(nil) })
	return v
}

func (h *held) drop() {
	if h.timer != nil {
		h.timer.Stop()
	}
	h.view.Store(nil)
}

// lister makes the lines of one list, piece by piece, each from the view that it is given: between two pieces it keeps no view.
type lister struct {
	r        *api.BrowseRequest
	services []string     // r.Services by name, each once
	nodes    []string     // r.Nodes, each once
	last     store.Record // what was looked at last
	queue    []*api.Task  // the next ones, where no index has their order
	ended    bool         // nothing comes behind the queue
}

// next returns the next piece, and whether there may be more. Of the first it says whether anything in the whole list is outdated.
func (l *lister) next(v *store.View, first bool) (reply *api.BrowseReply, more bool) {
	if first {
		l.services, l.nodes = byName(v, l.r.Services), slices.Compact(slices.Sorted(slices.Values(l.r.Nodes)))
	}
	reply = &api.BrowseReply{Index: v.Index()}
	p := page{v: v, r: l.r}
	bytes := 0
	for r := range l.records(v) {
		if len(reply.Lines) == pieceLines || bytes >= pieceBytes {
			more = true
			break
		}
		l.last = r
		line := p.look(r)
		if line == nil {
			continue
		}
		reply.Outdated = p.judge(line) || reply.Outdated
		p.finish(line)
		reply.Lines, bytes = append(reply.Lines, line), bytes+proto.Size(line)
	}
	reply.Outdated = reply.Outdated || first && more && l.outdated(v)
	return reply, more
}

// outdated reports whether any task or service of the whole list is behind. The first piece waits for it, so it makes no lines of what no
// filter has to see.
func (l *lister) outdated(v *store.View) bool {
	p := page{v: v, r: l.r}
	switch l.r.Kind {
	case api.Kind_KIND_TASK:
		for _, id := range l.services {
			p.of(id)
			for t := range v.BySlot(id, 0) {
				if p.stale(t) && (len(l.nodes) == 0 || slices.Contains(l.nodes, t.GetNodeId())) && p.look(t) != nil {
					return true
				}
			}
		}
		if len(l.services) > 0 {
			return false
		}
		for t := range l.tasks(v) {
			p.of(t.GetServiceId())
			if p.stale(t) && p.look(t) != nil {
				return true
			}
		}
	case api.Kind_KIND_SERVICE:
		whole := lister{r: l.r, services: l.services}
		for r := range whole.records(v) {
			if line := p.look(r); line != nil && p.judge(line) {
				return true
			}
		}
	}
	return false
}

// byName returns the IDs of services in the order of their names, each once; those of services that are gone by the name that their tasks have.
func byName(v *store.View, ids []string) []string {
	names := make(map[string]string, len(ids))
	for _, id := range ids {
		names[id] = v.Service(id).GetSpec().GetName()
		if names[id] == "" {
			for t := range v.BySlot(id, 0) {
				names[id] = t.GetServiceName()
				break
			}
		}
	}
	ids = slices.SortedFunc(slices.Values(ids), func(a, b string) int { return cmp.Or(cmp.Compare(names[a], names[b]), cmp.Compare(a, b)) })
	return slices.Compact(ids)
}

// records yields what comes after last, in the order of the list.
func (l *lister) records(v *store.View) iter.Seq[store.Record] {
	switch {
	case l.r.Kind == api.Kind_KIND_TASK && len(l.services) > 0 && len(l.nodes) == 0:
		return l.bySlot(v)
	case l.r.Kind == api.Kind_KIND_TASK:
		return l.queued(v)
	case len(l.services) > 0:
		return func(yield func(store.Record) bool) {
			last, _ := l.last.(*api.Service)
			for _, id := range l.services[slices.Index(l.services, last.GetId())+1:] {
				if s := v.Service(id); s != nil && !yield(s) {
					return
				}
			}
		}
	}
	return v.ByName(l.r.Kind, l.last)
}

// bySlot yields the tasks of services: the index has them by slot, and the few of one slot are sorted here.
func (l *lister) bySlot(v *store.View) iter.Seq[store.Record] {
	return func(yield func(store.Record) bool) {
		last, _ := l.last.(*api.Task)
		var slot []*api.Task
		flush := func() bool {
			slices.SortFunc(slot, api.CompareTasks)
			for _, t := range slot {
				if !yield(t) {
					return false
				}
			}
			slot = slot[:0]
			return true
		}
		for _, id := range l.services[max(0, slices.Index(l.services, last.GetServiceId())):] {
			from := uint64(0)
			if id == last.GetServiceId() {
				from = last.GetSlot()
			}
			for t := range v.BySlot(id, from) {
				if last != nil && id == last.GetServiceId() && t.GetSlot() == from && api.CompareTasks(t, last) <= 0 {
					continue
				}
				if len(slot) > 0 && slot[0].GetSlot() != t.GetSlot() && !flush() {
					return
				}
				slot = append(slot, t)
			}
			if !flush() {
				return
			}
		}
	}
}

// queued yields tasks of many services that fit: on nodes, or all. It goes over them again for each queue of them.
func (l *lister) queued(v *store.View) iter.Seq[store.Record] {
	return func(yield func(store.Record) bool) {
		for {
			if len(l.queue) == 0 && !l.ended {
				last, _ := l.last.(*api.Task)
				p := page{v: v, r: l.r}
				l.queue = following(l.tasks(v), last, queueTasks, func(t *api.Task) bool { return p.look(t) != nil })
				l.ended = len(l.queue) < queueTasks
			}
			if len(l.queue) == 0 {
				return
			}
			for len(l.queue) > 0 {
				if t := v.Task(l.queue[0].GetId()); t != nil && !yield(t) {
					return
				}
				l.queue = l.queue[1:]
			}
		}
	}
}

// tasks yields those that the list is of, in no order.
func (l *lister) tasks(v *store.View) iter.Seq[*api.Task] {
	if len(l.nodes) == 0 {
		prefix := ""
		for _, f := range l.r.Filters { // as a shell asks that completes an ID
			if f.GetKey() == "id" && len(f.GetValues()) == 1 {
				prefix = f.Values[0]
			}
		}
		return v.EachTask(prefix)
	}
	return func(yield func(*api.Task) bool) {
		for _, id := range l.nodes {
			for _, t := range v.TasksByNode(id) {
				if (len(l.services) == 0 || slices.Contains(l.services, t.GetServiceId())) && !yield(t) {
					return
				}
			}
		}
	}
}

// following returns the first n of the tasks that fit and come after last, in order. It holds no more than twice as many.
func following(tasks iter.Seq[*api.Task], last *api.Task, n int, fits func(*api.Task) bool) []*api.Task {
	var out []*api.Task
	var end *api.Task // what comes later has no place among the first n
	for t := range tasks {
		if last != nil && api.CompareTasks(t, last) <= 0 || end != nil && api.CompareTasks(t, end) > 0 || !fits(t) {
			continue
		}
		if out = append(out, t); len(out) == 2*n {
			slices.SortFunc(out, api.CompareTasks)
			out, end = out[:n], out[n-1]
		}
	}
	slices.SortFunc(out, api.CompareTasks)
	return out[:min(n, len(out))]
}

// page makes the lines of one piece.
type page struct {
	v *store.View
	r *api.BrowseRequest

	service string               // what behind is of
	behind  func(*api.Task) bool // whether a task of it has yet to become what it asks for; nil where it is gone
	spec    *api.TaskSpec        // what brief is of
	brief   *api.TaskSpec
}

// look returns the line of a record as far as the filters need it; nil where they leave it out.
func (p *page) look(r store.Record) *api.Line {
	line := &api.Line{Object: store.Wrap(r)}
	if o, ok := r.(*api.Volume); ok {
		line.Hostname, line.Services = p.v.Node(o.NodeId).GetHostname(), volumeServices(p.v, o, true)
	}
	if t, ok := r.(*api.Task); ok {
		if p.r.Troubled && t.Reason() == "" {
			return nil
		}
		if len(p.r.Filters) > 0 {
			line.Hostname = p.v.Node(t.GetNodeId()).GetHostname()
		}
	}
	if !line.Fits(p.r.Kind, p.r.Filters) {
		return nil
	}
	return line
}

// judge puts into the line whether its task is what its service asks for now, or how far its service is. It reports whether that is behind.
func (p *page) judge(line *api.Line) (outdated bool) {
	switch o := line.Object.Of.(type) {
	case *api.Object_Service:
		line.Rollout = api.RolloutOf(o.Service, p.v.BySlot(o.Service.GetId(), 0), p.current, nil)
		return line.Rollout.GetUpdated() < line.Rollout.GetTotal()
	case *api.Object_Task:
		p.of(o.Task.GetServiceId())
		outdated = p.stale(o.Task)
		if p.behind != nil {
			line.Current = proto.Bool(!p.behind(o.Task))
		}
	}
	return outdated
}

// of says which service the next tasks are of.
func (p *page) of(serviceID string) {
	if serviceID == p.service {
		return
	}
	p.service, p.behind = serviceID, nil
	if s := p.v.Service(serviceID); s != nil {
		p.behind = api.Outdated(api.Resolve(s.GetSpec().GetTask(), p.current))
	}
}

// stale reports whether a task is still to be replaced.
func (p *page) stale(t *api.Task) bool {
	return p.behind != nil && t.GetDesiredState() == api.TaskState_TASK_RUNNING && p.behind(t)
}

// current returns the current version of a secret or config.
func (p *page) current(id string) uint64 { return p.v.File(id).GetCurrentVersion() }

// finish adds what else the line shows, and takes out of its record what no list does: 100,000 tasks of one service have its environment.
func (p *page) finish(line *api.Line) {
	switch o := line.Object.Of.(type) {
	case *api.Object_Node:
		n := api.Shallow(o.Node)
		n.Leaf = nil
		o.Node = n
	case *api.Object_Service:
		s := api.Shallow(o.Service)
		s.Spec, s.Previous = api.Shallow(s.Spec), nil
		t := s.Spec.GetTask()
		s.Spec.Task = &api.TaskSpec{Image: t.GetImage(), Zone: t.GetZone(), Secrets: t.GetSecrets()}
		o.Service = s
	case *api.Object_Task:
		t := api.Shallow(o.Task)
		t.Spec = p.short(t.GetSpec())
		line.Hostname = p.v.Node(t.GetNodeId()).GetHostname()
		o.Task = t
	case *api.Object_Secret:
		line.Users = secretUsers(p.v, o.Secret)
	case *api.Object_Config:
		line.Users = secretUsers(p.v, o.Config)
	}
}

// short returns of what a task runs that which lists show.
func (p *page) short(spec *api.TaskSpec) *api.TaskSpec {
	if p.spec != spec || p.brief == nil {
		p.spec, p.brief = spec, &api.TaskSpec{Image: spec.GetImage(), Zone: spec.GetZone()}
	}
	return p.brief
}

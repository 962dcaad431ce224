package reads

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
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/networks"
	"warden/control/internal/renewal"
	"warden/control/internal/secrets"
	"warden/control/internal/volumes"
	"warden/internal/clients/browse"
	"warden/store"
)

// Limits of a streamed list. They bound the manager's cost, however long the list is and however
// slowly the client reads.
const (
	pieceLines = lookup.ReferencesMax // lines per message
	// viewHeld is how long a list may hold one view. A held view keeps all records in memory that
	// have been replaced since.
	viewHeld   = 10 * time.Second
	queueTasks = 8192 // tasks sorted per batch, if no index provides their order
)

// Browse streams the lines of a list from this replica. It first waits until the replica reaches
// the index at which the leader confirmed its leadership after the call began (ReadIndex; Ongaro,
// section 6.4). The list is therefore as fresh as the leader's, and costs the leader one short
// call.
//
// If the client reads the list within viewHeld, all lines come from one state. Otherwise the later
// lines come from newer states. A record that exists throughout appears exactly once, as it was
// when its piece was built. A record that is created or deleted meanwhile may or may not appear.
// Node states that only the leader knows, such as liveness, are fetched for each piece.
func Browse(ctx context.Context, s *core.Call, r *api.BrowseRequest, send func(*api.BrowseReply) error) error {
	if err := checkBrowse(r); err != nil {
		return err
	}
	if !r.Local {
		if err := s.CatchUp(ctx); err != nil {
			return err
		}
	}
	var view held
	defer view.drop()
	l := lister{r: r}
	for first := true; ; first = false {
		v := view.get(s.Seen)
		reply, more := l.next(v, first)
		addRenewals(renewal.Describe(ctx, s, v), v, reply.Lines)
		if r.Kind == api.Kind_KIND_NODE {
			if err := addStates(ctx, s, r.Local, reply.Lines); err != nil {
				return err
			}
		}
		if err := send(reply); err != nil {
			return err
		}
		if !more && r.Claims && r.Kind == api.Kind_KIND_VOLUME {
			return volumes.SendClaims(s.Seen(), r, send)
		} else if !more {
			return nil
		}
	}
}

func checkBrowse(r *api.BrowseRequest) error {
	const op = "listing"
	keys := api.FilterKeys(r.Kind)
	switch {
	case len(keys) == 0 && !(r.GetWhole() && (r.Kind == api.Kind_KIND_NETWORK || r.Kind == api.Kind_KIND_OPERATOR)):
		return warden.Errorf(warden.CodeInvalid, op, "there is no list of kind %d", r.Kind)
	case len(r.Nodes) > 0 && r.Kind != api.Kind_KIND_TASK,
		len(r.Services) > 0 && r.Kind != api.Kind_KIND_TASK && r.Kind != api.Kind_KIND_SERVICE:
		return warden.Errorf(warden.CodeInvalid, op, "a list of each %s has no such part", store.Noun(r.Kind))
	case r.Reference != "" && (!r.GetWhole() || len(r.Services) > 0 || len(r.Nodes) > 0):
		return warden.Errorf(warden.CodeInvalid, op, "a request with a reference must ask for whole records, and name no services or nodes")
	}
	for _, f := range r.Filters {
		if !slices.Contains(keys, f.GetKey()) {
			return warden.Errorf(warden.CodeInvalid, op, "a list of each %s has no filter %q", store.Noun(r.Kind), warden.Clip(f.GetKey()))
		}
	}
	return nil
}

// addStates adds the leader's view of each node to the lines. If local is set, it uses this
// manager's view instead.
func addStates(ctx context.Context, s *core.Call, local bool, lines []*api.Line) error {
	ids := make([]string, len(lines))
	for i, l := range lines {
		ids[i] = l.Object.GetNode().GetId()
	}
	if len(ids) == 0 {
		return nil
	}
	var byID map[string]*api.NodeState
	if local {
		byID = browse.StatesByID(s.Cluster.NodeStates(ids))
	} else {
		var err error
		if byID, err = core.StatesAt(ctx, ids, func(ctx context.Context, r *api.ListRequest) (*api.ListReply, error) {
			reply, err := core.Answer(ctx, s.As(s.Actor), api.Control_List_FullMethodName, r, List)
			return reply, api.FromError(err)
		}); err != nil {
			return err
		}
	}
	for i, l := range lines {
		l.Node = byID[ids[i]]
	}
	return nil
}

// addRenewals adds the renewal of each secret and job to the lines.
func addRenewals(d *renewal.Describer, v *store.View, lines []*api.Line) {
	for _, l := range lines {
		if s := l.Object.GetSecret(); s != nil {
			l.Renewal = d.Secret(s)
		} else if s := l.Object.GetService(); s.GetRounds() != nil {
			l.Renewal = d.Job(v.Service(s.Id))
		}
	}
}

// held keeps the view that a list is built from, and drops it after viewHeld. The zero value holds
// no view.
type held struct {
	view  atomic.Pointer[store.View]
	timer *time.Timer
}

// get returns the held view. If no view is held, get takes the current view and holds it.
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

// lister builds the lines of one list, piece by piece. It is given a view for each piece, and keeps
// no view between pieces.
type lister struct {
	r        *api.BrowseRequest
	services []string     // r.Services by name, each once
	nodes    []string     // r.Nodes, each once
	last     store.Record // the last record examined
	queue    []*api.Task  // the next tasks, if no index provides their order
	queuedAt uint64       // the index of the state that the queue was filled from
	ended    bool         // no more tasks follow the queue
}

// next returns the next piece, and whether more may follow. The first piece also reports whether
// anything in the whole list is outdated. A list of whole records does not look ahead for that,
// because its clients judge each line.
func (l *lister) next(v *store.View, first bool) (reply *api.BrowseReply, more bool) {
	if first {
		l.services, l.nodes = byName(v, l.r.Services), slices.Compact(slices.Sorted(slices.Values(l.r.Nodes)))
	}
	reply = &api.BrowseReply{Index: v.Index(), Whole: l.r.GetWhole()}
	if first && l.r.Kind == api.Kind_KIND_TASK {
		reply.Warnings = networks.WithheldPortsOf(v, l.services)
	}
	p := page{v: v, r: l.r}
	bytes := 0
	for r := range l.records(v) {
		if len(reply.Lines) == pieceLines || bytes >= core.PieceBytes {
			more = true
			break
		}
		l.last = r
		line := p.look(r)
		if line == nil {
			continue
		}
		reply.Outdated = p.judge(line) || reply.Outdated
		if l.r.GetWhole() {
			bytes += p.finishWhole(line)
		} else {
			p.finish(line)
			bytes += proto.Size(line)
		}
		reply.Lines = append(reply.Lines, line)
	}
	reply.Outdated = reply.Outdated || first && more && !l.r.GetWhole() && !l.r.Readiness && l.outdated(v)
	return reply, more
}

// outdated reports whether any task or service in the whole list is out of date. Because this
// delays the first piece, it builds a line only if a filter needs one.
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

// byName returns the service IDs without duplicates, sorted by service name. A removed service
// sorts by the name recorded in its tasks.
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

// records yields the records after l.last, in list order.
func (l *lister) records(v *store.View) iter.Seq[store.Record] {
	switch {
	case l.r.Reference != "":
		return l.referenced(v)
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

// bySlot yields the tasks of the requested services. The index orders them by slot, and bySlot
// sorts the few tasks within each slot.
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

// queued yields the matching tasks of the requested nodes or of the whole cluster. It scans all
// those tasks again each time it refills the queue.
func (l *lister) queued(v *store.View) iter.Seq[store.Record] {
	return func(yield func(store.Record) bool) {
		for {
			if len(l.queue) == 0 && !l.ended {
				last, _ := l.last.(*api.Task)
				p := page{v: v, r: l.r}
				all := len(l.r.Filters) == 0 && !l.r.Troubled
				l.queue = following(l.tasks(v), last, queueTasks, func(t *api.Task) bool { return all || p.look(t) != nil })
				l.queuedAt, l.ended = v.Index(), len(l.queue) < queueTasks
			}
			if len(l.queue) == 0 {
				return
			}
			for len(l.queue) > 0 {
				t := l.queue[0]
				if v.Index() != l.queuedAt {
					t = v.Task(t.GetId())
				}
				if t != nil && !yield(t) {
					return
				}
				l.queue = l.queue[1:]
			}
		}
	}
}

// tasks yields the candidate tasks of the list, unordered.
func (l *lister) tasks(v *store.View) iter.Seq[*api.Task] {
	if len(l.nodes) == 0 {
		prefix := ""
		for _, f := range l.r.Filters { // shell completion filters by ID prefix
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

// following returns, in order, the first n tasks after last that satisfy fits. It holds at most 2n
// tasks in memory.
func following(tasks iter.Seq[*api.Task], last *api.Task, n int, fits func(*api.Task) bool) []*api.Task {
	var out []*api.Task
	var end *api.Task // tasks that sort after end cannot be among the first n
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

	service string // ID of the service that behind belongs to
	// behind reports whether a task differs from the service's spec. It is nil if the service has
	// been removed.
	behind func(*api.Task) bool
	spec   *api.TaskSpec // the spec that brief was made from
	brief  *api.TaskSpec // the part of spec that lines carry
	// paused counts the tasks of volumes.Paused by service ID.
	paused map[string]uint64
	// users caches View.VolumeUsers by node ID.
	users map[string]map[string][]string
	// The remaining fields serve lists of whole records.
	briefBytes int
	hostnames  map[string]string // by node ID
}

// look returns a record's line with only the fields that the filters need. It returns nil if the
// filters exclude the record.
func (p *page) look(r store.Record) *api.Line {
	line := &api.Line{Object: store.Wrap(r)}
	if o, ok := r.(*api.Volume); ok {
		line.Hostname, line.Services = p.v.Node(o.NodeId).GetHostname(), volumes.VolumeServices(p.v, o, true)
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
	if o, ok := r.(*api.Volume); ok && p.r.Dependents {
		if p.users == nil {
			p.users = map[string]map[string][]string{}
		}
		if _, known := p.users[o.NodeId]; !known {
			p.users[o.NodeId] = p.v.VolumeUsers(p.v.Node(o.NodeId))
		}
		line.Dependents = p.users[o.NodeId][o.Name]
	}
	return line
}

// judge completes the line. For a task, it records whether the task matches its service's spec. For
// a service, it records the rollout, or the readiness if the request asks for that. It reports
// whether the task or service is out of date.
func (p *page) judge(line *api.Line) (outdated bool) {
	switch o := line.Object.Of.(type) {
	case *api.Object_Service:
		if p.r.Readiness {
			line.Readiness = api.ReadinessOf(o.Service, p.v.PresentByService(o.Service.Id), time.Now().UnixNano())
			line.Readiness.Wanted -= min(line.Readiness.Wanted, p.pausedOf(o.Service))
			return false
		}
		line.Rollout = api.RolloutOf(o.Service, p.v.BySlot(o.Service.GetId(), 0), p.current, nil)
		return line.Rollout.GetUpdated() < line.Rollout.GetTotal()
	case *api.Object_Task:
		p.of(o.Task.GetServiceId())
		outdated = p.stale(o.Task)
		if p.behind != nil {
			line.Current = new(!p.behind(o.Task))
		}
	}
	return outdated
}

// pausedOf returns the number of the service's tasks that are in a planned stop.
func (p *page) pausedOf(s *api.Service) uint64 {
	if p.paused == nil {
		p.paused = map[string]uint64{}
		for _, t := range volumes.Paused(p.v, time.Now()) {
			p.paused[t.ServiceId]++
		}
	}
	return p.paused[s.Id]
}

// of selects the service that the following tasks belong to.
func (p *page) of(serviceID string) {
	if serviceID == p.service {
		return
	}
	p.service, p.behind = serviceID, nil
	if s := p.v.Service(serviceID); s != nil {
		p.behind = s.Outdated(api.Resolve(s.GetSpec().GetTask(), p.current))
	}
}

// stale reports whether a task is still to be replaced.
func (p *page) stale(t *api.Task) bool {
	return p.behind != nil && t.GetDesiredState() == api.TaskState_TASK_RUNNING && p.behind(t)
}

// current returns the current version of a secret or config.
func (p *page) current(id string) uint64 { return p.v.File(id).GetCurrentVersion() }

// finish fills in the remaining fields of the line. It also strips the fields that no list shows
// from the record, or else each of a service's 100,000 tasks would carry the whole environment.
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
		s.Spec.Task = &api.TaskSpec{Image: t.GetImage(), Zone: t.GetZone(), Secrets: t.GetSecrets(), Makes: t.GetMakes()}
		o.Service = s
	case *api.Object_Task:
		t := api.Shallow(o.Task)
		t.Spec = p.short(t.GetSpec())
		line.Hostname = p.v.Node(t.GetNodeId()).GetHostname()
		o.Task = t
	case *api.Object_Secret:
		line.Users = secrets.SecretUsers(p.v, o.Secret)
	case *api.Object_Config:
		line.Users = secrets.SecretUsers(p.v, o.Config)
	}
}

// short returns only the parts of a task spec that lists show.
func (p *page) short(spec *api.TaskSpec) *api.TaskSpec {
	if p.spec != spec || p.brief == nil {
		p.spec, p.brief = spec, &api.TaskSpec{Image: spec.GetImage(), Zone: spec.GetZone()}
	}
	return p.brief
}

package browse

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden/api"
)

// emulate answers the request with the call List. It fails if a list does not fit into one message.
// If bare is set, the lines have only their records, and no other kind is listed.
func emulate(ctx context.Context, c api.ControlClient, r *api.BrowseRequest, bare bool) (found *List, err error) {
	list := func(kind api.Kind) (reply *api.ListReply) {
		if err == nil {
			reply, err = c.List(ctx, &api.ListRequest{Kind: kind, Local: r.Local})
		}
		return reply
	}
	reply := list(r.Kind)
	switch {
	case bare:
		var all []*api.Line
		for _, o := range reply.GetObjects() {
			all = append(all, &api.Line{Object: o})
		}
		return Of(r.Kind, all, r.Filters), err
	case r.Kind == api.Kind_KIND_NODE:
		return Nodes(Pick(reply, (*api.Object).GetNode), reply.GetNodes(), r.Filters), err
	case r.Kind == api.Kind_KIND_SECRET:
		return Secrets(Pick(reply, (*api.Object).GetSecret), reply.GetUses(), r.Filters), err
	}
	versions := map[string]uint64{}
	for _, s := range Pick(list(api.Kind_KIND_SECRET), (*api.Object).GetSecret) {
		versions[s.GetId()] = s.GetCurrentVersion()
	}
	current := func(id string) uint64 { return versions[id] }
	outside := func(ids []string, id string) bool { return len(ids) > 0 && !slices.Contains(ids, id) }
	if r.Kind == api.Kind_KIND_SERVICE {
		tasks := Pick(list(api.Kind_KIND_TASK), (*api.Object).GetTask)
		services := slices.DeleteFunc(Pick(reply, (*api.Object).GetService), func(s *api.Service) bool { return outside(r.Services, s.Id) })
		return Services(services, tasks, current, r.Filters), err
	}
	services := Pick(list(api.Kind_KIND_SERVICE), (*api.Object).GetService)
	nodes := Pick(list(api.Kind_KIND_NODE), (*api.Object).GetNode)
	tasks := slices.DeleteFunc(Pick(reply, (*api.Object).GetTask), func(t *api.Task) bool {
		return outside(r.Services, t.ServiceId) || outside(r.Nodes, t.NodeId) || r.Troubled && t.Reason() == ""
	})
	return Tasks(tasks, nodes, services, current, r.Filters), err
}

// Of returns the lines that match the filters, as one piece.
func Of(kind api.Kind, all []*api.Line, filters []*api.Filter) *List {
	all = slices.DeleteFunc(all, func(l *api.Line) bool { return !l.Fits(kind, filters) })
	outdated := slices.ContainsFunc(all, func(l *api.Line) bool {
		return l.Current != nil && !l.GetCurrent() && l.GetObject().GetTask().GetDesiredState() == api.TaskState_TASK_RUNNING ||
			l.GetRollout().GetUpdated() < l.GetRollout().GetTotal()
	})
	return &List{whole: true, Outdated: outdated, Addressed: addressed(all),
		Pieces: func(yield func([]*api.Line, error) bool) { yield(all, nil) }}
}

// Nodes returns the matching nodes, sorted by host name. This function and those below are
// pure.
func Nodes(nodes []*api.Node, states []*api.NodeState, filters []*api.Filter) *List {
	byID := StatesByID(states)
	var all []*api.Line
	for _, n := range nodes {
		all = append(all, &api.Line{Object: &api.Object{Of: &api.Object_Node{Node: n}}, Node: byID[n.GetId()]})
	}
	slices.SortFunc(all, func(a, b *api.Line) int {
		a1, b1 := a.GetObject().GetNode(), b.GetObject().GetNode()
		return cmp.Or(strings.Compare(a1.GetHostname(), b1.GetHostname()), strings.Compare(a1.GetId(), b1.GetId()))
	})
	return Of(api.Kind_KIND_NODE, all, filters)
}

// Services returns the matching services, sorted by name. current returns the current version
// of a secret.
func Services(services []*api.Service, tasks []*api.Task, current func(secretID string) uint64, filters []*api.Filter) *List {
	byService := map[string][]*api.Task{}
	for _, t := range tasks {
		byService[t.GetServiceId()] = append(byService[t.GetServiceId()], t)
	}
	var all []*api.Line
	for _, s := range services {
		all = append(all, &api.Line{Object: &api.Object{Of: &api.Object_Service{Service: s}},
			Rollout: api.RolloutOf(s, slices.Values(byService[s.GetId()]), current, nil)})
	}
	slices.SortFunc(all, func(a, b *api.Line) int {
		return strings.Compare(a.GetObject().GetService().GetSpec().GetName(), b.GetObject().GetService().GetSpec().GetName())
	})
	return Of(api.Kind_KIND_SERVICE, all, filters)
}

// Tasks returns the matching tasks, sorted by api.CompareTasks.
func Tasks(tasks []*api.Task, nodes []*api.Node, services []*api.Service, current func(secretID string) uint64,
	filters []*api.Filter) *List {
	hostnames, changed := map[string]string{}, map[string]func(*api.Task) bool{}
	for _, n := range nodes {
		hostnames[n.GetId()] = n.GetHostname()
	}
	for _, s := range services {
		changed[s.GetId()] = api.Outdated(api.Resolve(s.GetSpec().GetTask(), current))
	}
	var all []*api.Line
	for _, t := range slices.SortedFunc(slices.Values(tasks), api.CompareTasks) {
		line := &api.Line{Object: &api.Object{Of: &api.Object_Task{Task: t}}, Hostname: hostnames[t.GetNodeId()]}
		if f := changed[t.GetServiceId()]; f != nil {
			is := !f(t)
			line.Current = &is
		}
		all = append(all, line)
	}
	return Of(api.Kind_KIND_TASK, all, filters)
}

// Secrets returns the matching secrets, sorted by name.
func Secrets(secrets []*api.Secret, uses []*api.SecretUse, filters []*api.Filter) *List {
	byID := map[string][]*api.SecretUse{}
	for _, u := range uses {
		byID[u.GetSecretId()] = append(byID[u.GetSecretId()], u)
	}
	var all []*api.Line
	for _, s := range secrets {
		users := &api.SecretUsers{Versions: uint32(len(byID[s.GetId()]))}
		for _, u := range byID[s.GetId()] {
			users.Names, users.Tasks = append(users.Names, u.GetServices()...), users.GetTasks()+u.GetTasks()
		}
		slices.Sort(users.Names)
		users.Names = slices.Compact(users.Names)
		users.Services = uint32(len(users.Names))
		users.Names = users.Names[:min(len(users.Names), api.SecretNamesMax)]
		all = append(all, &api.Line{Object: &api.Object{Of: &api.Object_Secret{Secret: s}}, Users: users})
	}
	slices.SortFunc(all, func(a, b *api.Line) int {
		return strings.Compare(a.GetObject().GetSecret().GetName(), b.GetObject().GetSecret().GetName())
	})
	return Of(api.Kind_KIND_SECRET, all, filters)
}

// Pick takes the records of one kind out of a reply.
func Pick[T any](reply *api.ListReply, get func(*api.Object) *T) []*T {
	var out []*T
	for _, o := range reply.GetObjects() {
		if v := get(o); v != nil {
			out = append(out, v)
		}
	}
	return out
}

// StatesByID indexes the states by the IDs of their nodes.
func StatesByID(states []*api.NodeState) map[string]*api.NodeState {
	byID := make(map[string]*api.NodeState, len(states))
	for _, st := range states {
		byID[st.GetNodeId()] = st
	}
	return byID
}

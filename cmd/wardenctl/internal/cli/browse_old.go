package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden/api"
)

// browseOld emulates Browse with List, for older managers. It fails if the list does not fit into
// one message.
func (d *Daemon) browseOld(ctx context.Context, r *api.BrowseRequest) (*Lines, error) {
	reply, err := d.List(ctx, r.GetKind(), r.GetLocal())
	if err != nil {
		return nil, err
	}
	switch r.GetKind() {
	case api.Kind_KIND_NODE:
		return NodeLines(Pick(reply, (*api.Object).GetNode), reply.GetNodes(), r.GetFilters()), nil
	case api.Kind_KIND_SECRET:
		return SecretLines(Pick(reply, (*api.Object).GetSecret), reply.GetUses(), r.GetFilters()), nil
	}
	secrets, err := Listed(ctx, d, api.Kind_KIND_SECRET, r.GetLocal(), (*api.Object).GetSecret)
	if err != nil {
		return nil, err
	}
	versions := make(map[string]uint64, len(secrets))
	for _, s := range secrets {
		versions[s.GetId()] = s.GetCurrentVersion()
	}
	current := func(id string) uint64 { return versions[id] }
	if r.GetKind() == api.Kind_KIND_SERVICE {
		tasks, err := Listed(ctx, d, api.Kind_KIND_TASK, r.GetLocal(), (*api.Object).GetTask)
		if err != nil {
			return nil, err
		}
		services := slices.DeleteFunc(Pick(reply, (*api.Object).GetService), func(s *api.Service) bool {
			return len(r.GetServices()) > 0 && !slices.Contains(r.GetServices(), s.GetId())
		})
		return ServiceLines(services, tasks, current, r.GetFilters()), nil
	}
	services, err := Listed(ctx, d, api.Kind_KIND_SERVICE, r.GetLocal(), (*api.Object).GetService)
	if err != nil {
		return nil, err
	}
	nodes, err := Listed(ctx, d, api.Kind_KIND_NODE, r.GetLocal(), (*api.Object).GetNode)
	if err != nil {
		return nil, err
	}
	tasks := slices.DeleteFunc(Pick(reply, (*api.Object).GetTask), func(t *api.Task) bool {
		return len(r.GetServices()) > 0 && !slices.Contains(r.GetServices(), t.GetServiceId()) ||
			len(r.GetNodes()) > 0 && !slices.Contains(r.GetNodes(), t.GetNodeId()) || r.GetTroubled() && t.Reason() == ""
	})
	return TaskLines(tasks, nodes, services, current, r.GetFilters()), nil
}

// LinesOf returns the lines that match the filters, as one piece.
func LinesOf(kind api.Kind, all []*api.Line, filters []*api.Filter) *Lines {
	all = slices.DeleteFunc(all, func(l *api.Line) bool { return !l.Fits(kind, filters) })
	outdated := slices.ContainsFunc(all, func(l *api.Line) bool {
		return l.Current != nil && !l.GetCurrent() && l.GetObject().GetTask().GetDesiredState() == api.TaskState_TASK_RUNNING ||
			l.GetRollout().GetUpdated() < l.GetRollout().GetTotal()
	})
	return &Lines{Outdated: outdated, Addressed: addressed(all), pieces: func(yield func([]*api.Line, error) bool) { yield(all, nil) }}
}

// NodeLines returns the matching nodes, sorted by host name. This function and those below are
// pure.
func NodeLines(nodes []*api.Node, states []*api.NodeState, filters []*api.Filter) *Lines {
	byID := StatesByID(states)
	var all []*api.Line
	for _, n := range nodes {
		all = append(all, &api.Line{Object: &api.Object{Of: &api.Object_Node{Node: n}}, Node: byID[n.GetId()]})
	}
	slices.SortFunc(all, func(a, b *api.Line) int {
		a1, b1 := a.GetObject().GetNode(), b.GetObject().GetNode()
		return cmp.Or(strings.Compare(a1.GetHostname(), b1.GetHostname()), strings.Compare(a1.GetId(), b1.GetId()))
	})
	return LinesOf(api.Kind_KIND_NODE, all, filters)
}

// ServiceLines returns the matching services, sorted by name. current returns the current version
// of a secret.
func ServiceLines(services []*api.Service, tasks []*api.Task, current func(secretID string) uint64, filters []*api.Filter) *Lines {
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
	return LinesOf(api.Kind_KIND_SERVICE, all, filters)
}

// TaskLines returns the matching tasks, sorted by api.CompareTasks.
func TaskLines(tasks []*api.Task, nodes []*api.Node, services []*api.Service, current func(secretID string) uint64,
	filters []*api.Filter) *Lines {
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
	return LinesOf(api.Kind_KIND_TASK, all, filters)
}

// SecretLines returns the matching secrets, sorted by name.
func SecretLines(secrets []*api.Secret, uses []*api.SecretUse, filters []*api.Filter) *Lines {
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
	return LinesOf(api.Kind_KIND_SECRET, all, filters)
}

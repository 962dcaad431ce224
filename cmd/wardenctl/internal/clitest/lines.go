package clitest

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"warden/api"
	"warden/internal/clients/browse"
)

// Browse answers the request from the replies of a fake manager's List.
func Browse(r *api.BrowseRequest, list func(*api.ListRequest) (*api.ListReply, error)) (*api.BrowseReply, error) {
	found, err := linesFor(r, list)
	if err != nil {
		return nil, err
	}
	reply := &api.BrowseReply{Outdated: found.Outdated, Whole: true}
	for piece := range found.Pieces {
		reply.Lines = append(reply.Lines, piece...)
	}
	return reply, nil
}

// BrowseClient is like Browse, for a fake client.
func BrowseClient(ctx context.Context, c api.ControlClient, r *api.BrowseRequest) (api.Control_BrowseClient, error) {
	reply, err := Browse(r, func(r *api.ListRequest) (*api.ListReply, error) { return c.List(ctx, r) })
	return &onePiece{reply: reply}, err
}

// onePiece is a stream with one reply.
type onePiece struct {
	grpc.ClientStream
	reply *api.BrowseReply
}

func (p *onePiece) Recv() (reply *api.BrowseReply, err error) {
	if reply, p.reply = p.reply, nil; reply == nil {
		return nil, io.EOF
	}
	return reply, nil
}

func linesFor(r *api.BrowseRequest, ask func(*api.ListRequest) (*api.ListReply, error)) (found *browse.List, err error) {
	list := func(kind api.Kind) (reply *api.ListReply) {
		if err == nil {
			reply, err = ask(&api.ListRequest{Kind: kind, Local: r.Local})
		}
		return reply
	}
	reply := list(r.Kind)
	switch {
	case r.Kind == api.Kind_KIND_NODE:
		return NodeLines(browse.Pick(reply, (*api.Object).GetNode), reply.GetNodes(), r.Filters), err
	case r.Kind == api.Kind_KIND_SECRET:
		return SecretLines(browse.Pick(reply, (*api.Object).GetSecret), reply.GetUses(), r.Filters), err
	}
	versions := map[string]uint64{}
	for _, s := range browse.Pick(list(api.Kind_KIND_SECRET), (*api.Object).GetSecret) {
		versions[s.GetId()] = s.GetCurrentVersion()
	}
	current := func(id string) uint64 { return versions[id] }
	outside := func(ids []string, id string) bool { return len(ids) > 0 && !slices.Contains(ids, id) }
	if r.Kind == api.Kind_KIND_SERVICE {
		tasks := browse.Pick(list(api.Kind_KIND_TASK), (*api.Object).GetTask)
		services := slices.DeleteFunc(browse.Pick(reply, (*api.Object).GetService), func(s *api.Service) bool { return outside(r.Services, s.Id) })
		return ServiceLines(services, tasks, current, r.Filters), err
	}
	services := browse.Pick(list(api.Kind_KIND_SERVICE), (*api.Object).GetService)
	nodes := browse.Pick(list(api.Kind_KIND_NODE), (*api.Object).GetNode)
	tasks := slices.DeleteFunc(browse.Pick(reply, (*api.Object).GetTask), func(t *api.Task) bool {
		return outside(r.Services, t.ServiceId) || outside(r.Nodes, t.NodeId) || r.Troubled && t.Reason() == ""
	})
	return TaskLines(tasks, nodes, services, current, r.Filters), err
}

// Lines returns the lines that match the filters, as one piece.
func Lines(kind api.Kind, all []*api.Line, filters []*api.Filter) *browse.List {
	all = slices.DeleteFunc(all, func(l *api.Line) bool { return !l.Fits(kind, filters) })
	outdated := slices.ContainsFunc(all, func(l *api.Line) bool {
		return l.Current != nil && !l.GetCurrent() && l.GetObject().GetTask().GetDesiredState() == api.TaskState_TASK_RUNNING ||
			l.GetRollout().GetUpdated() < l.GetRollout().GetTotal()
	})
	addressed := slices.ContainsFunc(all, func(l *api.Line) bool { return l.GetObject().GetTask().GetAddress() != "" })
	return &browse.List{Outdated: outdated, Addressed: addressed,
		Pieces: func(yield func([]*api.Line, error) bool) { yield(all, nil) }}
}

// NodeLines returns the matching nodes, sorted by host name. This function and those below are
// pure.
func NodeLines(nodes []*api.Node, states []*api.NodeState, filters []*api.Filter) *browse.List {
	byID := browse.StatesByID(states)
	var all []*api.Line
	for _, n := range nodes {
		all = append(all, &api.Line{Object: &api.Object{Of: &api.Object_Node{Node: n}}, Node: byID[n.GetId()]})
	}
	slices.SortFunc(all, func(a, b *api.Line) int {
		a1, b1 := a.GetObject().GetNode(), b.GetObject().GetNode()
		return cmp.Or(strings.Compare(a1.GetHostname(), b1.GetHostname()), strings.Compare(a1.GetId(), b1.GetId()))
	})
	return Lines(api.Kind_KIND_NODE, all, filters)
}

// ServiceLines returns the matching services, sorted by name. current returns the current version
// of a secret.
func ServiceLines(services []*api.Service, tasks []*api.Task, current func(secretID string) uint64, filters []*api.Filter) *browse.List {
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
	return Lines(api.Kind_KIND_SERVICE, all, filters)
}

// TaskLines returns the matching tasks, sorted by api.CompareTasks.
func TaskLines(tasks []*api.Task, nodes []*api.Node, services []*api.Service, current func(secretID string) uint64,
	filters []*api.Filter) *browse.List {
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
	return Lines(api.Kind_KIND_TASK, all, filters)
}

// SecretLines returns the matching secrets, sorted by name.
func SecretLines(secrets []*api.Secret, uses []*api.SecretUse, filters []*api.Filter) *browse.List {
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
	return Lines(api.Kind_KIND_SECRET, all, filters)
}

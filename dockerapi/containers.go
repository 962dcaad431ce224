package dockerapi

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var containerRoutes = []route{
	{pattern: "GET /containers/json", handle: listContainers},
	{pattern: "GET /containers/{id}/json", handle: inspectContainer},
	{pattern: "GET /containers/{id}/logs", handle: containerLogs, call: api.Control_Logs_FullMethodName},
	{pattern: "GET /containers/{id}/stats", handle: containerStats, call: api.Control_Usage_FullMethodName},
	{pattern: "GET /containers/{id}/top", handle: containerTop, call: api.Control_Top_FullMethodName},
	// This route also serves HEAD.
	{pattern: "GET /containers/{id}/archive", handle: copyOut, call: api.Control_Copy_FullMethodName},
	{pattern: "PUT /containers/{id}/archive", handle: copyIn, call: api.Control_Copy_FullMethodName},
	{pattern: "GET /images/json", handle: listImages},
	{pattern: "GET /images/{id}/json", handle: inspectImage},
	{pattern: "POST /images/create", handle: pullImage},
	{pattern: "DELETE /images/{id}", handle: unpinImage},
	{pattern: "POST /session", handle: refuseSession},
	{pattern: "GET /volumes", handle: listVolumes},
	{pattern: "GET /volumes/{id}", handle: inspectVolume},
	{pattern: "POST /volumes/create", handle: createVolume, call: api.Control_CreateVolume_FullMethodName},
	{pattern: "DELETE /volumes/{id}", handle: removeVolume, call: api.Control_RemoveVolume_FullMethodName},
}

func listContainers(r *request) error {
	limit, err := strconv.Atoi(cmp.Or(r.query("limit"), "0"))
	if err != nil {
		return dockerError(http.StatusBadRequest, "invalid limit '%s'", warden.Clip(r.query("limit")))
	}
	filter, err := r.containerFilter(r.flag("all") || limit > 0)
	if err != nil {
		return err
	}
	all, err := r.allContainers()
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(c dockerspec.Container) bool { return !filter.admits(c) })
	slices.SortFunc(all, newestFirst)
	list, now, listed, plainNames := r.list(), time.Now(), 0, needsPlainNames(r.http.UserAgent())
	hide := newZoneHider(r)
	for _, c := range all {
		shown := c.Summary(now)
		if !filter.matches(&shown) {
			continue
		}
		hide.inContainer(shown.Labels, c)
		if plainNames && c.Node != nil {
			shown.Names = append(shown.Names, "/"+dockerspec.ContainerName(c.Service, c.Task))
		}
		if err := list.add(&shown); err != nil {
			return err
		}
		if listed++; listed == limit {
			break
		}
	}
	return list.end()
}

// needsPlainNames reports whether the client is Compose, or a docker command that would leave
// the column NAMES empty for NODE/NAME. Older docker commands would show only the plain name if
// they got both names.
func needsPlainNames(userAgent string) bool {
	version, isDocker := strings.CutPrefix(userAgent, "Docker-Client/")
	major, _, _ := strings.Cut(version, ".")
	n, _ := strconv.Atoi(major)
	return isDocker && n >= 29 || strings.HasPrefix(userAgent, "compose/")
}

func newestFirst(a, b dockerspec.Container) int {
	idA, createdA := a.Identity()
	idB, createdB := b.Identity()
	return cmp.Or(cmp.Compare(createdB, createdA), cmp.Compare(a.Task.GetSlot(), b.Task.GetSlot()), strings.Compare(idA, idB))
}

// allContainers returns the containers that the caller can see, in any order.
func (r *request) allContainers() (all []dockerspec.Container, err error) {
	lines, err := r.all(api.Kind_KIND_SERVICE)
	if err != nil {
		return nil, err
	}
	// runs holds the index in all of each container of `docker run`.
	services, runs := make(map[string]*api.Service, len(lines)), map[string]int{}
	note := func(id string, s *api.Service) {
		if services[id] = s; s.GetSpec().GetRun() != nil {
			runs[id], all = len(all), append(all, dockerspec.Container{Service: s})
		}
	}
	for _, line := range lines {
		note(line.GetObject().GetService().GetId(), line.GetObject().GetService())
	}
	nodes, err := r.nodesByID()
	if err != nil {
		return nil, err
	}
	for line, err := range r.replica(r.ctx, api.Kind_KIND_TASK) {
		if err != nil {
			return nil, err
		}
		t := line.GetObject().GetTask()
		if _, known := services[t.GetServiceId()]; !known {
			// The service was removed, or is newer than the list of services.
			s, err := r.serviceOf(t)
			if err != nil {
				return nil, err
			}
			note(t.GetServiceId(), s)
		}
		switch i, isRun := runs[t.GetServiceId()]; {
		case !isRun && (services[t.GetServiceId()] != nil || !t.GetStatus().GetState().Ended()):
			all = append(all, dockerspec.Container{Service: services[t.GetServiceId()], Task: t, Node: nodes[t.GetNodeId()]})
		case !isRun:
		case all[i].Task == nil: // The newest task comes first.
			all[i].Task, all[i].Node = t, nodes[t.GetNodeId()]
		case all[i].Previous == nil:
			all[i].Previous, all[i].Node = t, nodes[cmp.Or(all[i].Task.GetNodeId(), t.GetNodeId())]
		}
	}
	return all, nil
}

func inspectContainer(r *request) error {
	c, err := r.container()
	if err != nil {
		return err
	}
	view := c.view()
	tasks, err := r.tasksOf(c)
	if err != nil {
		return err
	}
	if len(tasks) > 1 {
		view.Previous = tasks[1]
	}
	if id := cmp.Or(c.task.GetNodeId(), view.Previous.GetNodeId()); id != "" {
		for line, err := range r.Source.Browse(r.ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Reference: id, Local: true, Purpose: incidental}) {
			if err != nil {
				return err
			}
			view.Node = line.GetObject().GetNode()
		}
	}
	shown := view.Inspect()
	newZoneHider(r).inContainer(shown.Config.Labels, view)
	if c.run() == nil {
		line, service, err := r.findTask(c.task.GetId())
		if err != nil {
			return err
		}
		shown.Task = new(dockerspec.FormatTask(line, service))
	}
	return r.reply(http.StatusOK, shown)
}

// tasksOf returns the tasks that a container has had, with the newest one first.
func (r *request) tasksOf(c *container) ([]*api.Task, error) {
	if c.run() == nil {
		return []*api.Task{c.task}, nil
	}
	return r.serviceTasks(c.service.GetId())
}

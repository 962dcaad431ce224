package dockerapi

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

var taskRoutes = []route{
	{pattern: "GET /tasks", handle: listTasks, readOnly: true},
	{pattern: "GET /tasks/{id}", handle: inspectTask, readOnly: true},
	{pattern: "GET /tasks/{id}/logs", handle: taskLogs, call: api.Control_Logs_FullMethodName},
}

// removalPause delays a list that is filtered by label and has tasks of a removed service, because
// `docker stack rm --detach=false` repeats that request without a pause.
const removalPause = 100 * time.Millisecond

var taskStates = strings.Fields("new pending assigned accepted preparing ready starting running complete shutdown failed rejected remove orphaned")

func listTasks(r *request) error {
	wanted, err := r.filters("id", "name", "service", "node", "label", "desired-state", "_up-to-date", "runtime")
	if err != nil {
		return err
	}
	for i, state := range wanted["desired-state"] {
		if wanted["desired-state"][i] = strings.ToLower(state); !slices.Contains(taskStates, strings.ToLower(state)) {
			return dockerError(http.StatusBadRequest, "Invalid desired-state filter: '%s'", warden.Clip(state))
		}
	}
	s := taskSearch{r: r, wanted: wanted, services: map[string]*api.Service{}, labelled: map[string]bool{}}
	browse, err := s.prepare()
	if err != nil {
		return err
	}
	list, stopping := r.list(), false
	var encoder taskEncoder
	for line, err := range r.Source.Browse(r.ctx, browse) {
		if err != nil {
			return err
		}
		shown, ok, err := s.match(line)
		if ok {
			stopping = stopping || shown.DesiredState == swarm.TaskStateRemove
			list.next()
			if list.pending, err = encoder.append(list.pending, line.GetObject().GetTask(), &shown); err == nil {
				err = list.spill()
			}
		}
		if err != nil {
			return err
		}
	}
	if stopping && len(wanted["label"]) > 0 {
		r.idle(func() { warden.Sleep(r.ctx, removalPause) })
	}
	return list.end()
}

// taskSearch applies the filters of one list of tasks.
type taskSearch struct {
	r        *request
	wanted   filters
	services map[string]*api.Service // by ID
	labelled map[string]bool         // by service ID: whether the service matches the label filter
	nodes    map[string]*api.Node    // by ID; nil until a task needs them
}

// prepare reads the services, and returns the request for the tasks that may match.
func (s *taskSearch) prepare() (*api.BrowseRequest, error) {
	// Reading the services makes the replica catch up with the leader, so the tasks need no second
	// round trip.
	browse := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Local: true}
	for _, ref := range s.wanted["node"] {
		line, err := s.r.find(api.Kind_KIND_NODE, ref)
		if err != nil {
			return nil, err
		}
		browse.Nodes = append(browse.Nodes, line.GetObject().GetNode().GetId())
	}
	if len(s.wanted["service"]) != 1 {
		lines, err := s.r.all(api.Kind_KIND_SERVICE)
		if err != nil {
			return nil, err
		}
		for _, line := range lines {
			s.services[line.GetObject().GetService().GetId()] = line.GetObject().GetService()
		}
	}
	for _, ref := range s.wanted["service"] {
		if s.services[ref] == nil {
			line, err := s.r.find(api.Kind_KIND_SERVICE, ref)
			if err != nil {
				return nil, err
			}
			ref = line.GetObject().GetService().GetId()
			s.services[ref] = line.GetObject().GetService()
		}
		browse.Services = append(browse.Services, ref)
	}
	return browse, nil
}

// match formats a task with dockerspec.FormatTaskState, and reports whether the filters match it.
func (s *taskSearch) match(line *api.Line) (shown swarm.Task, ok bool, err error) {
	t := line.GetObject().GetTask()
	service := s.services[t.GetServiceId()]
	if line.Current == nil {
		service = nil
	} else if service == nil { // The service is newer than the list of services.
		if service, err = s.r.serviceOf(t); err != nil {
			return shown, false, err
		}
		s.services[t.GetServiceId()] = service
	}
	// The orchestrator is about to delete an ended task of a removed service. If `docker stack rm`
	// saw such a task, it would miscount and wait forever.
	if service == nil && t.GetStatus().GetState().Ended() || !s.wanted.prefix("id", t.GetId()) || !s.wanted.equal("runtime", "container") || !s.hasLabels(t, service) {
		return shown, false, nil
	}
	shown = dockerspec.FormatTaskState(line, service)
	if len(s.wanted["_up-to-date"]) > 0 {
		current, err := s.upToDate(line, service)
		if err != nil {
			return shown, false, err
		}
		if !current {
			// For a global service, the docker command waits only for the nodes that appear in this
			// list. It would therefore finish while the update monitors its first task.
			if !service.GetSpec().GetMode().Global() || shown.DesiredState != swarm.TaskStateRunning || !service.GetUpdateStatus().GetState().Ongoing() {
				return shown, false, nil
			}
			shown.DesiredState = swarm.TaskStateShutdown
		}
	}
	return shown, s.wanted.equal("desired-state", string(shown.DesiredState)) && (len(s.wanted["name"]) == 0 || s.wanted.prefix("name", dockerspec.TaskName(t, &shown))), nil
}

// hasLabels applies the label filter to the labels of the task's service. If the service is gone,
// it uses the task's own labels, which also name the stack.
func (s *taskSearch) hasLabels(t *api.Task, service *api.Service) bool {
	if len(s.wanted["label"]) == 0 || service == nil {
		return s.wanted.labels("label", t.GetSpec().GetLabels())
	}
	has, known := s.labelled[service.GetId()]
	if !known {
		has = s.wanted.labels("label", shownLabels(service))
		s.labelled[service.GetId()] = has
	}
	return has
}

// upToDate reports whether an update would leave the task alone.
func (s *taskSearch) upToDate(line *api.Line, service *api.Service) (bool, error) {
	t, spec := line.GetObject().GetTask(), service.GetSpec().GetTask()
	if !line.GetCurrent() || !t.Holds() || slices.Equal(t.GetSpec().GetConstraints(), spec.GetConstraints()) {
		return line.GetCurrent(), nil
	}
	if s.nodes == nil {
		var err error
		if s.nodes, err = s.r.nodesByID(); err != nil {
			return false, err
		}
	}
	return dockerspec.MeetsConstraints(spec, s.nodes[t.GetNodeId()]), nil
}

// serviceOf returns the service of a task, or nil if the service was removed.
func (r *request) serviceOf(t *api.Task) (*api.Service, error) {
	for line, err := range r.replica(r.ctx, api.Kind_KIND_SERVICE, t.GetServiceId()) {
		return line.GetObject().GetService(), err
	}
	return nil, nil
}

// findTask is like find, but also knows the names of tasks, which end with their IDs.
func (r *request) findTask(ref string) (*api.Line, *api.Service, error) {
	id := ref[strings.LastIndexByte(ref, '.')+1:]
	if !warden.ValidID(id) {
		id = ref
	}
	line, err := r.find(api.Kind_KIND_TASK, id)
	if err != nil {
		return nil, nil, err
	}
	t := line.GetObject().GetTask()
	service, err := r.serviceOf(t)
	if err == nil && id != ref && ref != dockerspec.TaskName(t, new(dockerspec.FormatTaskState(line, service))) {
		err = errNotFound(api.Kind_KIND_TASK, ref)
	}
	return line, service, err
}

func inspectTask(r *request) error {
	line, service, err := r.findTask(r.id())
	if err != nil {
		return err
	}
	return r.reply(http.StatusOK, dockerspec.FormatTask(line, service))
}

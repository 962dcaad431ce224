package dockerapi

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// taskPrefixMin is the length of the shortest ID prefix that finds a task of a service. IDs use all
// letters. Among 10,000 tasks, the chance that an ID begins with "web" is one in five, and `docker
// rm -f web` must not hit that task.
const taskPrefixMin = 6

// container is what Docker's clients see as one container: either a service that has an api.Run,
// together with its newest task, or one task of any other service.
type container struct {
	service  *api.Service // nil if the task's service was removed
	task     *api.Task    // nil if the container was created and never started
	hostname string       // of the task's node, or else of the node of the task before it
}

// run returns the settings of a container that `docker run` has made, or nil for a service's task.
func (c *container) run() *api.Run { return c.service.GetSpec().GetRun() }

// id returns the container's ID. For a container of `docker run`, that is the ID of its service,
// which exists before the first task and stays the same when the container starts again.
func (c *container) id() string {
	id, _ := c.view().Identity()
	return id
}

// view returns the container in the form that dockerspec formats.
func (c *container) view() dockerspec.Container {
	return dockerspec.Container{Service: c.service, Task: c.task}
}

// name returns the container's name without its node.
func (c *container) name() string { return dockerspec.ContainerName(c.service, c.task) }

// container returns the container that the route's {id} names.
func (r *request) container() (*container, error) { return r.containerOf(r.id()) }

// containerOf returns the container that ref names: by ID, by name, or by a unique prefix of its
// ID. A name may begin with a slash and with NODE/. SERVICE.SLOT names the newest task of a slot.
// The errors have Docker's words.
func (r *request) containerOf(ref string) (*container, error) {
	name := strings.ToValidUTF8(strings.TrimPrefix(ref, "/"), "?")
	node, rest, hasNode := strings.Cut(name, "/")
	if hasNode {
		name = rest
	}
	found, err := r.containersOf(name)
	switch {
	case err != nil:
		return nil, err
	case len(found) > 1:
		return nil, dockerError(http.StatusBadRequest, "multiple IDs found with provided prefix: %s", warden.Clip(name))
	case len(found) == 0, hasNode && !strings.EqualFold(node, found[0].hostname) && node != found[0].task.GetNodeId():
		return nil, dockerError(http.StatusNotFound, "No such container: %s", warden.Clip(ref))
	}
	return found[0], nil
}

// containersOf returns the containers that a name without a node may mean. It stops at the second.
func (r *request) containersOf(name string) (found []*container, err error) {
	if name == "" {
		return nil, nil
	}
	// This read makes the replica catch up with the leader, so all later reads are local.
	var prefixed []*api.Service
	for line, err := range r.lookUp(api.Kind_KIND_SERVICE, name, false) {
		s := line.GetObject().GetService()
		exact := s.GetId() == name || s.GetSpec().GetName() == name
		switch {
		case err != nil:
			return nil, err
		case exact: // A service or a container must not hide a task by taking its ID or its name.
			if id := name[strings.LastIndexByte(name, '.')+1:]; warden.ValidID(id) && id != s.GetId() {
				if line, _, err := r.findTask(name); err == nil {
					return listOf(r.taskContainer(line))
				}
			}
			if s.GetSpec().GetRun() == nil { // `docker inspect` goes on to the service.
				return r.slotContainer(name)
			}
			return listOf(r.runContainer(s))
		case s.GetSpec().GetRun() != nil && len(prefixed) < 2:
			prefixed = append(prefixed, s)
		}
	}
	if strings.Contains(name, ".") {
		return r.slotContainer(name)
	}
	for _, s := range prefixed {
		c, err := r.runContainer(s)
		if err != nil {
			return nil, err
		}
		found = append(found, c)
	}
	if len(name) < taskPrefixMin {
		return found, nil
	}
	for line, err := range r.lookUp(api.Kind_KIND_TASK, name, true) {
		if err != nil || len(found) > 1 {
			return found, err
		}
		c, err := r.taskContainer(line)
		if err != nil {
			return nil, err
		}
		if c != nil {
			found = append(found, c)
		}
	}
	return found, nil
}

// listOf turns the result of a search for one container into a list.
func listOf(c *container, err error) ([]*container, error) {
	if c == nil || err != nil {
		return nil, err
	}
	return []*container{c}, nil
}

// runContainer returns the container of a service that has an api.Run. It reads this replica.
func (r *request) runContainer(s *api.Service) (*container, error) {
	c := &container{service: s}
	for line, err := range r.replica(r.ctx, api.Kind_KIND_TASK, s.GetId()) {
		// The newest task comes first. While it waits for a node, the container keeps its name.
		first := c.task == nil
		c.task, c.hostname = cmp.Or(c.task, line.GetObject().GetTask()), dockerspec.NodeName(line.GetHostname())
		if err != nil || !first || c.task.GetNodeId() != "" {
			return c, err
		}
	}
	return c, nil
}

// taskContainer returns the container that a task belongs to. It returns nil for an ended task of a
// removed service.
func (r *request) taskContainer(line *api.Line) (*container, error) {
	t := line.GetObject().GetTask()
	s, err := r.serviceOf(t)
	switch {
	case err != nil, s == nil && t.GetStatus().GetState().Ended():
		return nil, err
	case s.GetSpec().GetRun() != nil:
		return r.runContainer(s)
	}
	return &container{service: s, task: t, hostname: dockerspec.NodeName(line.GetHostname())}, nil
}

// slotContainer finds the task with the name SERVICE.SLOT.ID, or the newest task of SERVICE.SLOT.
// For a global service, a node's ID takes the place of the slot.
func (r *request) slotContainer(name string) ([]*container, error) {
	dot := strings.LastIndexByte(name, '.')
	if dot <= 0 {
		return nil, nil
	}
	serviceName, last := name[:dot], name[dot+1:]
	tasks := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Local: true}
	slot, err := strconv.ParseUint(last, 10, 32)
	if warden.ValidID(last) {
		for line, err := range r.lookUp(api.Kind_KIND_TASK, last, true) {
			if err != nil {
				return nil, err
			}
			if c, err := r.taskContainer(line); err != nil || c != nil && c.name() == name {
				return listOf(c, err)
			}
		}
		tasks.Nodes = []string{last}
	} else if err != nil {
		return nil, nil
	}
	var service *api.Service
	for line, err := range r.lookUp(api.Kind_KIND_SERVICE, serviceName, true) {
		if err != nil {
			return nil, err
		}
		service = line.GetObject().GetService()
		break
	}
	if service.GetSpec().GetName() != serviceName {
		return nil, nil
	}
	tasks.Services = []string{service.GetId()}
	for line, err := range r.Source.Browse(r.ctx, tasks) {
		t := line.GetObject().GetTask()
		// Docker counts a job's slots from 0.
		if err != nil || tasks.Nodes == nil && t.GetSlot() > slot+1 {
			return nil, err
		}
		if c := (&container{service: service, task: t, hostname: dockerspec.NodeName(line.GetHostname())}); c.name() == name+"."+t.GetId() {
			return listOf(c, nil)
		}
	}
	return nil, nil
}

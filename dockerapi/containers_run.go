package dockerapi

import (
	"context"
	"net/http"
	"strings"

	"warden"
	"warden/api"
)

var runRoutes = []route{
	{pattern: "POST /containers/create", handle: createContainer, call: api.Control_CreateService_FullMethodName},
	{pattern: "POST /containers/prune", handle: pruneContainers},
	{pattern: "POST /containers/{id}/start", handle: startContainer, call: api.Control_UpdateService_FullMethodName},
	{pattern: "POST /containers/{id}/stop", handle: outlasting(stopContainer), call: api.Control_UpdateService_FullMethodName},
	{pattern: "POST /containers/{id}/restart", handle: outlasting(restartContainer),
		call: api.Control_UpdateService_FullMethodName},
	{pattern: "POST /containers/{id}/kill", handle: outlasting(killContainer), call: api.Control_SignalTask_FullMethodName},
	{pattern: "POST /containers/{id}/wait", handle: waitContainer},
	{pattern: "POST /containers/{id}/rename", handle: renameContainer, call: api.Control_UpdateService_FullMethodName},
	{pattern: "DELETE /containers/{id}", handle: outlasting(removeContainer), call: api.Control_RemoveService_FullMethodName},
}

// outlasting returns a handler that finishes its work even if the client hangs up, as an engine
// does. The docker command posts a signal and exits without waiting for the answer. The work still
// ends when the caller loses its access or the server stops.
func outlasting(handle func(*request) error) func(*request) error {
	return func(r *request) error {
		r.ctx = r.access
		return handle(r)
	}
}

// changeAttemptsMax is how often the change of a container is tried after conflicts.
const changeAttemptsMax = 10

// atRest reports whether the container has no task that runs or is about to run.
func (c *container) atRest() bool {
	ended := c.task.GetStatus().GetState().Ended()
	switch {
	case c.run() == nil:
		return ended
	case c.run().Stopped:
		return ended || c.task == nil
	}
	return c.service.Exited(c.task) || c.service.Started(c.task) && api.Finished(c.service.Spec.Task, c.task)
}

// changeContainer updates the service of a container. edit changes a copy of the spec, and returns
// false if there is nothing to do. After a conflict, edit is called again with the newer container.
// The result is the version of the service after the update, or 0 if there was no update.
func (r *request) changeContainer(ctx context.Context, c *container, edit func(*container, *api.ServiceSpec) bool) (version uint64, err error) {
	for range changeAttemptsMax {
		spec := api.Clone(c.service.Spec)
		if !edit(c, spec) {
			return 0, nil
		}
		var reply *api.ChangeReply
		reply, err = r.Control.UpdateService(ctx, &api.UpdateServiceRequest{Reference: c.id(), Version: c.service.Meta.GetVersion(), Spec: spec})
		if err = namedError(err, c.id(), c.name()); warden.CodeOf(err) != warden.CodeConflict {
			return reply.GetVersion(), err
		}
		// This replica may still lack the other change.
		for h, err := range r.watchHistory(ctx, c) {
			if err != nil {
				return 0, err
			}
			if h.removed || h.service.Meta.GetVersion() > c.service.Meta.GetVersion() {
				c = h.container
				break
			}
		}
	}
	return 0, err
}

// deleteContainer removes the service of a container. It succeeds if the service is already gone.
func (r *request) deleteContainer(ctx context.Context, c *container) error {
	_, err := r.Control.RemoveService(ctx, &api.ReferenceRequest{Reference: c.id()})
	return unlessGone(namedError(err, c.id(), c.name()))
}

// unlessGone returns err, or nil if err says that the object does not exist.
func unlessGone(err error) error {
	if warden.CodeOf(err) == warden.CodeNotFound {
		return nil
	}
	return err
}

// errServiceTask refuses to do something to a task of an ordinary service.
func errServiceTask(c *container, verb, advice string) error {
	return dockerError(http.StatusConflict, "cannot %s container %s: it is a task of service %s; %s", verb, c.name(), c.task.GetServiceName(), advice)
}

func renameContainer(r *request) error {
	c, err := r.container()
	if err != nil {
		return err
	}
	if c.run() == nil {
		return errServiceTask(c, "rename", "create a service with the new name, and remove the old one")
	}
	name := strings.TrimPrefix(r.query("name"), "/")
	if err := warden.CheckNameAnyCase("container", name); err != nil {
		return warden.Wrap("renaming container "+c.name(), err)
	}
	if name == c.name() {
		return dockerError(http.StatusBadRequest, "Renaming a container with the same name as its current name")
	}
	_, err = r.changeContainer(r.ctx, c, func(_ *container, spec *api.ServiceSpec) bool {
		spec.Name = name
		return true
	})
	if r.taken(api.Kind_KIND_SERVICE, name, err) {
		return r.errNameInUse(name)
	} else if err != nil {
		return err
	}
	return r.reply(http.StatusNoContent, nil)
}

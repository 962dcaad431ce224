package dockerapi

import "warden/api"

// container is what Docker's clients see as one container: either a service that has an api.Run,
// together with its newest task, or one task of any other service.
type container struct {
	service  *api.Service // nil if the task's service was removed
	task     *api.Task    // nil if the container was created and never started
	hostname string       // of the task's node; "" until the task is placed
}

// run returns the settings of a container that `docker run` has made, or nil for a service's task.
func (c *container) run() *api.Run { return c.service.GetSpec().GetRun() }

// id returns the container's ID. For a container of `docker run`, that is the ID of its service,
// which exists before the first task and stays the same when the container starts again.
func (c *container) id() string {
	if c.run() != nil {
		return c.service.Id
	}
	return c.task.GetId()
}

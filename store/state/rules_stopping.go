package state

import (
	"warden"
	"warden/api"
)

// release prepares the removal of a secret, config or network that the given services and tasks
// use. It returns CodeInUse if there is a service, or a task that has not ended.
//
// From warden.HabitsVersion on, tasks that are on their way out do not count. A node needs no
// secret and no config to stop a task, and the task keeps its files until it ends. Exposures
// outlive their secret, so they still name the task's node.
//
// The orchestrator may not have told the tasks of a removed service to stop yet, so release tells
// them. Otherwise the dispatcher would find a running task without its secret, and would take the
// task out of the node's assignment instead of ordering a stop.
func release(x *tx, services []*api.Service, tasks []*api.Task) error {
	var users []string
	for _, s := range services {
		users = append(users, "service "+s.GetSpec().GetName())
	}
	var untold []*api.Task
	for _, t := range tasks {
		runs := t.GetDesiredState() == api.TaskState_TASK_RUNNING
		switch {
		case t.GetStatus().GetState().Ended():
		case x.version() < warden.HabitsVersion, runs && x.find(api.Kind_KIND_SERVICE, t.GetServiceId()) != nil:
			users = append(users, "task "+t.Name())
		case runs:
			untold = append(untold, t)
		}
	}
	if err := inUse(users); err != nil {
		return err
	}
	for _, t := range untold {
		next := api.Shallow(t)
		next.DesiredState, next.Status = api.TaskState_TASK_SHUTDOWN, api.Clone(t.GetStatus())
		next.Status.Message = "the service was removed"
		x.store(api.Kind_KIND_TASK, t, next)
	}
	return nil
}

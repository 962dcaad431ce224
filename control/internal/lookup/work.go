package lookup

import (
	"warden"
	"warden/api"
	"warden/store"
)

// ServiceOrTask returns the ID of either the service or the task that the reference names. A task's
// whole ID comes first, so that a service cannot hide the task by taking that ID as its name.
// Errors: those of store.View.Resolve.
func ServiceOrTask(v *store.View, ref string) (serviceID, taskID string, err error) {
	if v.Task(ref) != nil {
		return "", ref, nil
	}
	if serviceID, err = v.Resolve(api.Kind_KIND_SERVICE, ref); warden.CodeOf(err) != warden.CodeNotFound {
		return serviceID, "", err
	}
	if taskID, err = v.Resolve(api.Kind_KIND_TASK, ref); warden.CodeOf(err) == warden.CodeNotFound {
		err = warden.Errorf(warden.CodeNotFound, "", "there is no service or task %q", warden.Clip(ref))
	}
	return "", taskID, err
}

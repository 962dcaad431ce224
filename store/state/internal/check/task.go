package check

import (
	"warden/api"
)

// TaskStates checks that the task's state and desired state are valid, and that the state
// agrees with whether the task has a node.
func TaskStates(t *api.Task) error {
	state := t.GetStatus().GetState()
	switch {
	case state == api.TaskState_TASK_UNSPECIFIED || api.TaskState_name[int32(state)] == "":
		return invalid("its state is unknown")
	case t.GetDesiredState() != api.TaskState_TASK_RUNNING && t.GetDesiredState() != api.TaskState_TASK_SHUTDOWN:
		return invalid("its desired state is not running or shutdown")
	case t.GetNodeId() == "" && state > api.TaskState_TASK_PENDING && !state.Ended():
		return invalid("it is %s, but has no node", state.Word())
	case t.GetNodeId() != "" && state < api.TaskState_TASK_ASSIGNED:
		return invalid("it is %s, but has a node", state.Word())
	}
	return nil
}

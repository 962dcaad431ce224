package state

import (
	"warden"
	"warden/api"
)

// orphanAbsentUsers gives up the absent tasks that use a volume which an operator is removing.
// Their node is down, so it cannot stop them first. A task that may still write to the shared
// folder of an exclusive service stays, and so keeps the volume in use.
func orphanAbsentUsers(x *tx, volumeID string) {
	if x.version() < warden.SilenceVersion {
		return
	}
	for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byVolume, volumeID) {
		fenced := x.version() >= warden.ExclusiveVersion && Fenced(x.service(t.GetServiceId()), t)
		if t.Absent() && !fenced {
			orphan(x, t, "its volume was removed while its node was down")
		}
	}
}

// orphan gives up a task whose node cannot report its end.
func orphan(x *tx, t *api.Task, why string) {
	next := api.Shallow(t)
	next.DesiredState = api.TaskState_TASK_SHUTDOWN
	next.Status = &api.TaskStatus{State: api.TaskState_TASK_ORPHANED, Message: why, TimeNs: x.now}
	noteStateTime(x, t, next)
	x.store(api.Kind_KIND_TASK, t, next)
}

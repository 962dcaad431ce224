package state

import (
	"warden"
	"warden/api"
)

// orphanAbsentUsers gives up the absent tasks that use a volume which an operator is removing.
// Their node is down, so it cannot stop them first.
func orphanAbsentUsers(x *tx, volumeID string) {
	if x.version() < warden.SilenceVersion {
		return
	}
	for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byVolume, volumeID) {
		if t.Absent() {
			next := api.Shallow(t)
			next.DesiredState = api.TaskState_TASK_SHUTDOWN
			next.Status = &api.TaskStatus{State: api.TaskState_TASK_ORPHANED, Message: "its volume was removed while its node was down", TimeNs: x.now}
			noteStateTime(x, t, next)
			x.store(api.Kind_KIND_TASK, t, next)
		}
	}
}

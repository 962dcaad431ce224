package agent

import (
	"time"

	"warden/api"
	"warden/executor"
	"warden/internal/host"
)

// lost returns the status of a task that this node had begun to start, and does not have. A reboot
// explains the loss if it came during the start, or before the task's files were on the disk. A
// task that must not be restarted stays failed, because it may have done its work: after a restore,
// the record can be older than the task's end.
func lost(record *api.Task) *api.TaskStatus {
	status := &api.TaskStatus{State: api.TaskState_TASK_FAILED, Message: "lost", Error: "the task is not on this node any more", TimeNs: time.Now().UnixNano()}
	seen := record.GetStatus().GetTimeNs()
	if seen > 0 && time.Unix(0, seen).Before(host.BootTime()) && record.GetSpec().GetRestart() != api.RestartCondition_RESTART_NONE {
		status.State, status.Message, status.Error = api.TaskState_TASK_SHUTDOWN, "interrupted", executor.HostRestarted
	}
	return status
}

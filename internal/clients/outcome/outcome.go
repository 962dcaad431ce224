// Package outcome says how a task has ended, from the fields of its status. It is pure.
package outcome

import "warden/api"

// NeverRan reports whether the node has refused the task or could not start it. Such a task has no
// output. A missing start time proves nothing, because a task can end before its node reports that
// it runs.
func NeverRan(t *api.Task) bool {
	switch st := t.GetStatus(); st.GetState() {
	case api.TaskState_TASK_REJECTED:
		return t.GetRunningNs() == 0
	case api.TaskState_TASK_FAILED:
		// The nodes of all releases send this message.
		return t.GetRunningNs() == 0 && st.GetMessage() == "could not be started"
	}
	return false
}

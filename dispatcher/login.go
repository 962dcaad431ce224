package dispatcher

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// logsIn reports whether the node can use the login for a registry. One with an older version gets no password, and asks the registry without.
func logsIn(node *api.Node) bool {
	return node.GetDescription().GetApplyVersion() >= warden.ContainersVersion
}

// logins is what explainPull reads of the store; *store.View is one.
type logins interface {
	Node(id string) *api.Node
	Login(registry string) *api.Secret
}

// explainPull adds to the status of a task that failed before it ran that its node asked the registry of its image without the login.
func explainPull(v logins, task *api.Task, next *api.TaskStatus) {
	if state := next.GetState(); state != api.TaskState_TASK_FAILED && state != api.TaskState_TASK_REJECTED || task.GetStatus().GetState() >= api.TaskState_TASK_RUNNING {
		return
	}
	node, registry := v.Node(task.GetNodeId()), taskspec.Registry(task.GetSpec().GetImage())
	if registry == "" || node == nil || logsIn(node) {
		return
	}
	if login := v.Login(registry); login == nil || len(login.GetZones()) > 0 && !slices.Contains(login.GetZones(), node.GetZone()) {
		return
	}
	note := fmt.Sprintf(" (the node's Warden is too old for the login for registry %s: upgrade the node)", registry)
	next.Error = warden.Cut(next.GetError(), reportTextMax-len(note)) + note
}

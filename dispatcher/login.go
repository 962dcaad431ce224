package dispatcher

import (
	"fmt"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// logsIn reports whether the node's version supports registry logins. An older node gets no
// password, and pulls images without a login.
func logsIn(node *api.Node) bool {
	return node.GetDescription().GetApplyVersion() >= warden.ContainersVersion
}

// pulls reports whether the task's node may still need the registry login. Until the task's program
// runs, the node may have to pull the image.
func pulls(task *api.Task) bool {
	status := task.GetStatus()
	mayLackImage := status.GetState() < api.TaskState_TASK_RUNNING && status.GetHealth() == api.Health_HEALTH_UNSPECIFIED
	return task.GetLogin() != nil && mayLackImage
}

// neededLogins returns the registry logins that the node needs at present, for the image of the
// task and for that of the task's successor.
func neededLogins(node *api.Node, task *api.Task) (needed []*api.SecretReference) {
	if pulls(task) && logsIn(node) {
		needed = append(needed, task.GetLogin())
	}
	pullsAhead := node.GetDescription().GetApplyVersion() >= warden.PullVersion
	if login := task.GetNextImage().GetLogin(); login != nil && pullsAhead {
		needed = append(needed, login)
	}
	return needed
}

// logins is the part of *store.View that explainPull needs.
type logins interface {
	Node(id string) *api.Node
	Logins(registry string) []*api.Secret
}

// explainPull adds a note to the error of a task that failed before it ran, if the task's node is
// too old to use the login for the image's registry.
func explainPull(v logins, task *api.Task, next *api.TaskStatus) {
	if state := next.GetState(); state != api.TaskState_TASK_FAILED && state != api.TaskState_TASK_REJECTED || task.GetStatus().GetState() >= api.TaskState_TASK_RUNNING {
		return
	}
	node, registry := v.Node(task.GetNodeId()), taskspec.Registry(task.GetSpec().GetImage())
	if registry == "" || node == nil || logsIn(node) {
		return
	}
	if api.LoginOfZone(v.Logins(registry), node.GetZone()) == nil {
		return
	}
	note := fmt.Sprintf(" (the node's Warden is too old for the login for registry %s: upgrade the node)", registry)
	next.Error = warden.Cut(next.GetError(), reportTextMax-len(note)) + note
}

package dispatcher

import "warden/api"

// pulls reports whether the task's node may still need the registry login. Until the task's program
// runs, the node may have to pull the image.
func pulls(task *api.Task) bool {
	status := task.GetStatus()
	mayLackImage := status.GetState() < api.TaskState_TASK_RUNNING && status.GetHealth() == api.Health_HEALTH_UNSPECIFIED
	return task.GetLogin() != nil && mayLackImage
}

// neededLogins returns the registry logins that the node needs at present, for the image of the
// task and for that of the task's successor.
func neededLogins(task *api.Task) (needed []*api.SecretReference) {
	if pulls(task) {
		needed = append(needed, task.GetLogin())
	}
	if login := task.GetNextImage().GetLogin(); login != nil {
		needed = append(needed, login)
	}
	return needed
}

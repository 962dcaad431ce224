package dockerapi

import (
	"encoding/json"
	"net/http"
	"slices"

	dockercontainer "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// waitContainer sends its headers at once, because `docker run` starts the container only after
// that. The body with the exit code follows when the condition holds. An error breaks the
// connection, because `docker wait` would print the code of a body that has an error.
func waitContainer(r *request) error {
	condition := dockercontainer.WaitCondition(r.query("condition"))
	switch condition {
	case "":
		condition = dockercontainer.WaitConditionNotRunning
	case dockercontainer.WaitConditionNotRunning, dockercontainer.WaitConditionNextExit, dockercontainer.WaitConditionRemoved:
	default:
		return dockerError(http.StatusBadRequest, "invalid condition: %q", warden.Clip(string(condition)))
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	send, err := r.stream("application/json")
	if err != nil {
		return err
	}
	task := c.task
	if condition != dockercontainer.WaitConditionNotRunning || !c.atRest() {
		if task, err = r.awaitExit(c, condition); err != nil {
			return err
		}
	}
	var answer dockercontainer.WaitResponse
	if task.GetStatus().GetState().Ended() {
		answer.StatusCode = int64(dockerspec.ContainerState(c.service, task).ExitCode)
	}
	body, err := json.Marshal(answer)
	if err != nil {
		return err
	}
	return send(append(body, '\n'))
}

// awaitExit waits for the condition or for the container's removal, and returns the task whose exit
// code counts, or nil.
func (r *request) awaitExit(c *container, condition dockercontainer.WaitCondition) (last *api.Task, err error) {
	// isNews reports whether a task has ended since the request began.
	isNews := func(t *api.Task) bool {
		return t.GetStatus().GetState().Ended() &&
			(c.task == nil || api.CompareTasks(t, c.task) < 0 || t.Id == c.task.Id && !c.task.GetStatus().GetState().Ended())
	}
	for h, err := range r.watchHistory(r.ctx, c) {
		if err != nil {
			return nil, err
		}
		last = h.task
		if condition == dockercontainer.WaitConditionRemoved {
			// The leader would remove the container a few seconds later, and does so if the caller
			// may not.
			if !h.removed && h.run().GetAutoRemove() && h.service.Exited(h.task) && r.deleteContainer(r.ctx, h.container) == nil {
				break
			}
			continue
		}
		for _, t := range slices.Backward(h.tasks) {
			if isNews(t) {
				return t, nil
			}
		}
		if condition == dockercontainer.WaitConditionNotRunning && h.atRest() {
			break
		}
	}
	return last, nil
}

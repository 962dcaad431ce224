package dockerapi

import (
	"context"
	"iter"
	"slices"
	"time"

	engine "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// containerLogs sends the output of all tasks that a container has had, oldest first. Following
// ends with the newest task, as it ends on an engine when the container stops.
func containerLogs(r *request) error {
	c, err := r.container()
	if err != nil {
		return err
	}
	format, asked, err := r.logsRequest(c.service.GetId(), c.view().Spec())
	if err != nil {
		return err
	}
	format.details = false // An engine's details are the attributes that --log-opt selects.
	until := asked.UntilNs
	tasks, err := r.tasksOf(c)
	if err != nil {
		return err
	}
	tasks = slices.DeleteFunc(tasks, func(t *api.Task) bool { return !dockerspec.HasStarted(t) })
	asked.Follow = asked.Follow && dockerspec.ContainerPhase(c.service, c.task) == engine.StateRunning && (until == 0 || until > time.Now().UnixNano())
	return r.sendLog(format, asked.Follow, func(error) bool { return false }, func(ctx context.Context) iter.Seq2[*api.LogChunk, error] {
		return func(yield func(*api.LogChunk, error) bool) {
			for _, one := range r.logRequests(ctx, asked, tasks) {
				for chunk, err := range replies(ctx, r.Control.Logs, one) {
					code := warden.CodeOf(err)
					if one.References[0] != tasks[0].GetId() && (code == warden.CodeNotFound || code == warden.CodeUnavailable) {
						chunk, err = &api.LogChunk{Notice: true, Stderr: true, TimeNs: time.Now().UnixNano(), Data: []byte("the output of an earlier run is missing: " + err.Error())}, nil
					}
					if !yield(chunk, err) || err != nil {
						return
					}
				}
			}
		}
	})
}

// logRequests returns a request for each task that has lines to show, oldest first. The tasks come
// newest first. Managers apply a tail to each task, so the lines of the newer tasks are counted.
func (r *request) logRequests(ctx context.Context, asked *api.ControlLogsRequest, tasks []*api.Task) (all []*api.ControlLogsRequest) {
	tail := asked.Tail
	for i, t := range tasks {
		one := &api.ControlLogsRequest{References: []string{t.GetId()}, Tail: tail, SinceNs: asked.SinceNs, UntilNs: asked.UntilNs}
		if tail > 0 && i < len(tasks)-1 {
			// The second read reports an error.
			for chunk, err := range replies(ctx, r.Control.Logs, api.Clone(one)) {
				if err == nil && !chunk.GetNotice() {
					tail = max(0, tail-1)
				}
			}
		}
		one.Follow = asked.Follow && i == 0
		if all = append(all, one); tail == 0 {
			break
		}
	}
	slices.Reverse(all)
	return all
}

package dockerapi

import (
	"context"
	"iter"
	"net/http"

	"warden/api"
)

// history is the state of a container together with its earlier tasks.
type history struct {
	*container
	tasks   []*api.Task // the newest first; only one for a task of an ordinary service
	removed bool        // the container's record is gone; the field service holds its last state
}

// watchHistory yields the current state of a container, and then its state after each change.
// Changes in quick succession may be merged, and a state may be repeated. An error is the last
// value. The sequence ends without an error when the container was removed and no task of it runs;
// the end of its last task is yielded before that. All reads are local, so a watch survives a
// change of leader.
func (r *request) watchHistory(ctx context.Context, c *container) iter.Seq2[history, error] {
	return func(yield func(history, error) bool) {
		h := history{container: c}
		for _, err := range r.Source.Events(ctx, &api.EventsRequest{OnlyId: c.id(), Detailed: true}) {
			if err == nil {
				h, err = r.readHistory(ctx, h)
			}
			if err != nil {
				yield(history{}, err)
				return
			}
			if !yield(h, nil) || h.removed && (len(h.tasks) == 0 || !h.task.Holds()) {
				return
			}
		}
		err := context.Cause(ctx)
		if err == nil {
			err = dockerError(http.StatusServiceUnavailable, "the manager has stopped while it watched container %s", c.name())
		}
		yield(history{}, err)
	}
}

// readHistory reads a container again from this replica. It repeats the reads until the service is
// the same before and after its tasks were read, so that the two belong together.
func (r *request) readHistory(ctx context.Context, last history) (history, error) {
	for {
		h, err := r.readRecords(ctx, last.container)
		if err != nil || h.removed == last.removed && h.service.GetMeta().GetVersion() == last.service.GetMeta().GetVersion() {
			return h, err
		}
		last = h
	}
}

// readRecords reads the tasks of a container, and then its service.
func (r *request) readRecords(ctx context.Context, last *container) (history, error) {
	h := history{container: &container{service: last.service}}
	tasks := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Reference: last.id(), Local: true, Purpose: incidental}
	if last.run() != nil {
		tasks.Reference, tasks.Services = "", []string{last.id()}
	}
	for line, err := range r.Source.Browse(ctx, tasks) {
		if err != nil {
			return h, err
		}
		if h.tasks = append(h.tasks, line.GetObject().GetTask()); h.task == nil {
			h.task, h.hostname = h.tasks[0], line.GetHostname()
		}
	}
	if last.run() == nil {
		h.removed = h.task == nil
	} else {
		h.removed = true
		for line, err := range r.replica(ctx, api.Kind_KIND_SERVICE, last.id()) {
			if err != nil {
				return h, err
			}
			h.service, h.removed = line.GetObject().GetService(), false
		}
	}
	if h.removed && h.task == nil {
		h.container = last
	}
	return h, nil
}

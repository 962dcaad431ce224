package dockerapi

import (
	"context"
	"net/http"
	"time"

	dockercontainer "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
)

// successorPatience is how long `docker rm -f` waits for a service to replace the killed task. A
// service that has given up, or that restarts nothing, never does.
const successorPatience = 5 * time.Second

// removeContainer ignores the parameter v, because anonymous volumes always go with their task.
func removeContainer(r *request) error {
	if r.flag("link") {
		return dockerError(http.StatusBadRequest, "Warden has no links between containers; put the containers into one network")
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	running := !c.atRest()
	if running && !r.flag("force") {
		return dockerError(http.StatusConflict, "cannot remove container \"/%s\": container is running: stop the container before removing or force remove", c.name())
	}
	if running {
		err = r.killForRemoval(c)
	}
	if err == nil {
		err = r.discard(c)
	}
	if warden.CodeOf(err) == warden.CodeInUse {
		return dockerError(http.StatusConflict, "cannot remove container \"/%s\": %s", c.name(), withHint(err))
	} else if err != nil {
		return err
	}
	return r.reply(http.StatusNoContent, nil)
}

// killForRemoval kills the container's task and waits for its end, so that its ports and volumes
// are free when the removal returns.
func (r *request) killForRemoval(c *container) error {
	if err := r.becomeStream(); err != nil {
		return err
	}
	err := r.signal(c, &api.SignalRequest{Signal: signalKill})
	if err == nil {
		_, err = r.awaitEnd(c, 0)
	}
	if c.run() != nil {
		return nil // The removal of the service stops a task that the signal did not reach.
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.ctx, successorPatience)
	defer cancel()
	for h, err := range r.watchHistory(ctx, c) {
		if err != nil || h.task.Past() {
			break
		}
	}
	return nil
}

// discard removes the record of a container.
func (r *request) discard(c *container) error {
	if c.run() != nil {
		return r.deleteContainer(r.ctx, c)
	}
	_, err := r.Control.RemoveTask(r.ctx, &api.ReferenceRequest{Reference: c.id()})
	return unlessGone(api.FromError(err))
}

// pruneContainers removes the matching containers that do not run. It skips the containers that the
// caller may not remove, and the ended tasks that their services still need.
func pruneContainers(r *request) error {
	selects, err := r.pruneFilter()
	if err != nil {
		return err
	}
	resting, err := r.restingContainers()
	if err == nil {
		err = r.becomeStream()
	}
	if err != nil {
		return err
	}
	report := dockercontainer.PruneReport{ContainersDeleted: []string{}}
	var denied error
	for _, c := range resting {
		shown := c.view()
		if _, created := shown.Identity(); !selects(time.Unix(0, created), shown.Summary(time.Now()).Labels) {
			continue
		}
		// Removing thousands of containers takes a while, and somebody may start one meanwhile.
		if h, err := r.readHistory(r.ctx, history{container: c}); err != nil {
			return err
		} else if h.removed || !h.atRest() {
			continue
		}
		switch err := r.discard(c); warden.CodeOf(err) {
		case "":
			report.ContainersDeleted = append(report.ContainersDeleted, c.id())
		case warden.CodeDenied:
			denied = err
		case warden.CodeInUse:
		default:
			return err
		}
	}
	if denied != nil && len(report.ContainersDeleted) == 0 {
		return denied
	}
	return r.reply(http.StatusOK, report)
}

// restingContainers returns the containers that do not run.
func (r *request) restingContainers() (resting []*container, err error) {
	lines, err := r.all(api.Kind_KIND_SERVICE)
	if err != nil {
		return nil, err
	}
	services := make(map[string]*api.Service, len(lines))
	for _, line := range lines {
		s := line.GetObject().GetService()
		if services[s.Id] = s; s.GetSpec().GetRun() == nil {
			continue
		}
		c, err := r.runContainer(s)
		if err != nil {
			return nil, err
		}
		if c.atRest() {
			resting = append(resting, c)
		}
	}
	for line, err := range r.replica(r.ctx, api.Kind_KIND_TASK) {
		if err != nil {
			return nil, err
		}
		if t := line.GetObject().GetTask(); t.Past() && !t.OfRun && services[t.ServiceId] != nil {
			resting = append(resting, &container{service: services[t.ServiceId], task: t})
		}
	}
	return resting, nil
}

package dockerapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
)

const (
	// nodePatience is how long a start waits after the scheduler has found no node.
	nodePatience = time.Second
	// sessionPatience replaces nodePatience while a new leader has not heard from every node.
	sessionPatience = 30 * time.Second
	// undoTimeout bounds the calls that undo a failed start, which outlast their client.
	undoTimeout = time.Minute
)

var errNoNode = errors.New("no node fits")

func startContainer(r *request) error {
	c, err := r.container()
	if err != nil {
		return err
	}
	if c.run() == nil && !c.atRest() {
		return r.reply(http.StatusNotModified, nil)
	}
	if c.run() == nil {
		return errServiceTask(c, "start", "a task never runs again, but `docker service update --force "+c.task.ServiceName+"` starts new tasks")
	}
	if err := r.becomeStream(); err != nil {
		return err
	}
	version, err := r.beginStart(c, false)
	if err == nil && version == 0 {
		return r.reply(http.StatusNotModified, nil)
	}
	if err == nil {
		err = r.finishStart(c, version)
	}
	if err != nil {
		return err
	}
	return r.reply(http.StatusNoContent, nil)
}

// beginStart asks for a new task of the container, and returns the new version of the service.
// Unless again is set, it leaves a running container alone and returns 0.
func (r *request) beginStart(c *container, again bool) (version uint64, err error) {
	version, err = r.changeContainer(r.ctx, c, func(c *container, spec *api.ServiceSpec) bool {
		starts := again || spec.Run.Stopped || c.atRest()
		spec.Run.Stopped, spec.Run.AwaitClient = false, r.server.attached.waiting(r.ID, c.id())
		spec.Task.Force++
		return starts
	})
	// `docker run --rm` waits for the removal even if the start has failed.
	if err != nil && c.run().AutoRemove && c.run().Stopped {
		r.undoStart(c, 0)
	}
	return version, err
}

// finishStart waits for the start that gave the service this version, and publishes the ports that
// the image exposes. It undoes a start that has failed, so that no task runs later by surprise.
func (r *request) finishStart(c *container, version uint64) error {
	now, task, err := r.awaitStart(c, version)
	if err == nil {
		return r.publishExposed(now, task)
	}
	// If only the client has gone, a task that has a node goes on, as in Docker.
	if now != nil && (!task.Holds() || task.Absent()) {
		r.undoStart(now, now.service.Spec.Task.Force)
	}
	return err
}

// awaitStart waits until the program of a start runs or has run. It returns the last state of the
// container and the first task of the start, even with an error. Both may be nil.
func (r *request) awaitStart(c *container, version uint64) (now *container, task *api.Task, err error) {
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	var unplaced *time.Timer
	for h, err := range r.watchHistory(ctx, c) {
		if err != nil && errors.Is(context.Cause(ctx), errNoNode) {
			return now, task, startError(c, task.GetStatus().GetMessage(), 0)
		} else if err != nil {
			return now, task, err
		}
		if h.service.Meta.GetVersion() < version && !h.removed {
			continue // This replica lacks the start.
		}
		now, task = h.container, nil
		for _, t := range h.tasks {
			// The start may have come and gone since the last state that the service had.
			if h.service.Started(t) && h.service.Meta.GetVersion() >= version || h.removed && t.Spec.GetForce() > c.service.Spec.Task.Force {
				task = t
			}
		}
		status := task.GetStatus()
		switch {
		case programBegan(task):
			return now, task, nil
		case status.GetState().Ended():
			return now, task, startError(c, cmp.Or(status.GetError(), status.GetMessage(), "its task has ended"), status.GetExitCode())
		case task.Absent():
			return now, task, startError(c, task.Reason(), 0)
		case h.removed, h.run().Stopped:
			return nil, nil, dockerError(http.StatusConflict, "container %s was stopped or removed while it was being started", c.name())
		case status.GetReasonClass() != "" && unplaced == nil:
			unplaced = time.AfterFunc(r.placementPatience(task.Spec.GetZone()), func() { cancel(errNoNode) })
			defer unplaced.Stop()
		case task.Holds() && unplaced != nil:
			unplaced.Stop()
		}
	}
	return nil, nil, dockerError(http.StatusConflict, "container %s was removed while it was being started", c.name())
}

// programBegan reports whether the task's program runs or has run. A node may skip the state
// running if the program ends at once, and reports that state only after a health check succeeds.
func programBegan(t *api.Task) bool {
	status := t.GetStatus()
	return t.GetRunningNs() != 0 || status.GetHealth() != api.Health_HEALTH_UNSPECIFIED || status.GetState() == api.TaskState_TASK_COMPLETE ||
		status.GetExitCode() != 0 && status.GetState() != api.TaskState_TASK_REJECTED
}

// placementPatience returns how long a start waits for a node of the zone.
func (r *request) placementPatience(zone string) time.Duration {
	for line, err := range r.Source.Browse(r.ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE}) {
		if err != nil || line.GetObject().GetNode().GetZone() == zone && line.GetNode().GetLiveness() == api.Liveness_LIVENESS_UNKNOWN {
			return sessionPatience
		}
	}
	return nodePatience
}

// exitWords hides the words from which the docker command would conclude that the program is
// missing (exit code 127) or cannot be run (126). The command's search is case-sensitive.
var exitWords = strings.NewReplacer("no such file or directory", "No such file or directory", "executable file not found", "Executable file not found",
	"permission denied", "Permission denied", "is a directory", "is a folder")

// startError returns the error of a failed start, in words for which the docker command exits with
// exitCode if that is 126 or 127, and with 125 otherwise.
func startError(c *container, why string, exitCode int32) error {
	status, words := http.StatusBadRequest, ""
	switch exitCode {
	case 126:
		words = "permission denied: "
	case 127:
		words = "executable file not found: "
	default:
		status = http.StatusInternalServerError
	}
	return dockerError(status, "starting container %s: %s%s", c.name(), words, exitWords.Replace(why))
}

// undoStart removes a container that has auto_remove. It stops any other container, unless a later
// start has raised TaskSpec.Force above force. The client gets the error of the start, so a failure
// here only goes to the log.
func (r *request) undoStart(c *container, force uint64) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), undoTimeout)
	defer cancel()
	var err error
	if c.run().AutoRemove {
		err = r.deleteContainer(ctx, c)
	} else {
		_, err = r.changeContainer(ctx, c, func(_ *container, spec *api.ServiceSpec) bool {
			spec.Run.Stopped = true
			return spec.Task.Force == force
		})
	}
	if unlessGone(err) != nil {
		r.server.cfg.Logger.Warn("could not undo the failed start of a container", "service", c.name(), "error", err)
	}
}

// publishExposed gives each port that the task's image declares a port on the task's node, for
// `docker run -P`. A change of ports does not replace the task.
func (r *request) publishExposed(c *container, task *api.Task) error {
	if !task.Holds() || !task.Spec.OwnNetwork() {
		return nil
	}
	_, err := r.changeContainer(r.ctx, c, func(_ *container, spec *api.ServiceSpec) bool {
		had := len(spec.Ports)
		for _, e := range task.Status.GetExposed() {
			if !slices.ContainsFunc(spec.Ports, func(p *api.PortConfig) bool { return p.Target == e.Port && p.Protocol.Word() == e.Protocol.Word() }) {
				spec.Ports = append(spec.Ports, &api.PortConfig{Protocol: e.Protocol, Target: e.Port, Mode: api.PublishMode_PUBLISH_HOST})
			}
		}
		return len(spec.Ports) > had
	})
	return warden.Wrap("container "+c.name()+" runs, but the ports of its image are not published", unlessGone(err))
}

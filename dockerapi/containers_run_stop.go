package dockerapi

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// endTimeout bounds the wait for the end of a task that was told to stop. A node that does not
// answer is declared down much earlier, which also ends the task.
const endTimeout = warden.StopGraceMax + time.Minute

const signalKill = "SIGKILL"

// stopRequest returns the signal and the grace period that a stop or restart asks for. It returns
// nil if the request leaves both to the container.
func (r *request) stopRequest() (*api.SignalRequest, error) {
	if r.query("t") == "" && r.query("signal") == "" {
		return nil, nil
	}
	signal, err := r.signalName("")
	how := &api.SignalRequest{Signal: signal, Stop: true, GraceNs: -1}
	if text := r.query("t"); text != "" && err == nil {
		seconds, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return nil, dockerError(http.StatusBadRequest, "invalid value for 't': %q is not a number of seconds", warden.Clip(text))
		}
		// A negative number asks for no limit.
		if how.GraceNs = int64(warden.StopGraceMax); seconds >= 0 && seconds < int64(warden.StopGraceMax/time.Second) {
			how.GraceNs = seconds * int64(time.Second)
		}
	}
	return how, err
}

// signalName returns the usual name of the signal in the query, or else the fallback.
func (r *request) signalName(fallback string) (string, error) {
	text := r.query("signal")
	if text == "" {
		return fallback, nil
	}
	if name := taskspec.SignalName(text); taskspec.SignalNumber(name) != 0 {
		return name, nil
	}
	return "", dockerError(http.StatusBadRequest, "invalid signal: %s", warden.Clip(text))
}

func stopContainer(r *request) error {
	how, err := r.stopRequest()
	if err != nil {
		return err
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	if c.atRest() {
		return r.reply(http.StatusNotModified, nil)
	}
	if err := r.endContainer(c, how); err != nil {
		return err
	}
	return r.reply(http.StatusNoContent, nil)
}

func killContainer(r *request) error {
	signal, err := r.signalName(signalKill)
	if err != nil {
		return err
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	how := &api.SignalRequest{Signal: signal}
	switch {
	case c.atRest():
		err = errNotRunning(c)
	case signal == signalKill:
		err = r.endContainer(c, how)
	// The user of `docker run` has pressed Ctrl-C while the node gets the image.
	case c.run() != nil && (signal == "SIGINT" || signal == "SIGTERM") && c.task.GetStatus().GetState() < api.TaskState_TASK_STARTING:
		err = r.endContainer(c, nil)
	default:
		err = r.signal(c, how)
	}
	if err != nil {
		return err
	}
	return r.reply(http.StatusNoContent, nil)
}

func restartContainer(r *request) error {
	how, err := r.stopRequest()
	if err != nil {
		return err
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	if c.run() == nil {
		return errServiceTask(c, "restart", "`docker stop` ends the task so that the service replaces it, and `docker service update --force "+c.task.ServiceName+"` replaces all tasks")
	}
	if err := r.becomeStream(); err != nil {
		return err
	}
	// A failed signal is no error, because the start stops the old task too. A container with
	// auto_remove must not end before it is started again, so it gets the signal second.
	signals := how != nil && c.task.Holds()
	if signals && !c.run().AutoRemove && r.signal(c, how) == nil {
		if c, err = r.awaitEnd(c, 0); err != nil {
			return err
		}
	}
	version, err := r.beginStart(c, true)
	if err != nil {
		return err
	}
	if signals && c.run().AutoRemove {
		r.signal(c, how)
	}
	if err := r.finishStart(c, version); err != nil {
		return err
	}
	return r.reply(http.StatusNoContent, nil)
}

func errNotRunning(c *container) error {
	return dockerError(http.StatusConflict, "cannot kill container: %s: container %s is not running", c.name(), c.id())
}

// signal sends a signal to the container's task. It does not change how.
func (r *request) signal(c *container, how *api.SignalRequest) error {
	if !c.task.Holds() {
		return errNotRunning(c)
	}
	_, err := r.Control.SignalTask(r.ctx, &api.SignalRequest{Reference: c.task.Id, Signal: how.Signal, Stop: how.Stop, GraceNs: how.GraceNs})
	if err = api.FromError(err); warden.CodeOf(err) == warden.CodeConflict || warden.CodeOf(err) == warden.CodeNotFound {
		return errNotRunning(c)
	}
	return err
}

// endContainer ends the container's task, with the given signal or, if how is nil, as the spec
// says. It returns when the task has ended. A container of `docker run` is then stopped, or removed
// if it has auto_remove. An ordinary service replaces the task.
func (r *request) endContainer(c *container, how *api.SignalRequest) error {
	if err := r.becomeStream(); err != nil {
		return err
	}
	if how == nil && c.run() == nil {
		how = &api.SignalRequest{Stop: true, GraceNs: -1}
	}
	if how != nil {
		err := r.signal(c, how)
		if err == nil {
			c, err = r.awaitEnd(c, 0)
		}
		// If the signal cannot be sent, the orchestrator still stops a container of `docker run`.
		if c.run() == nil {
			return err
		}
	}
	if !c.run().AutoRemove || !c.atRest() {
		version, err := r.changeContainer(r.ctx, c, func(_ *container, spec *api.ServiceSpec) bool {
			spec.Run.Stopped = true
			return true
		})
		if err == nil {
			c, err = r.awaitEnd(c, version)
		}
		if err != nil || !c.run().AutoRemove || !c.run().Stopped {
			return unlessGone(err)
		}
	}
	return r.deleteContainer(r.ctx, c)
}

// awaitEnd waits until the container's task has ended, and returns the container's state at that
// time, or c with an error. If version is not 0, the service was stopped in that version, and
// awaitEnd waits for all its tasks, unless somebody starts the container again.
func (r *request) awaitEnd(c *container, version uint64) (*container, error) {
	ctx, cancel := context.WithTimeoutCause(r.ctx, endTimeout, dockerError(http.StatusInternalServerError, "container %s has not ended after %v", c.name(), endTimeout))
	defer cancel()
	now := c
	for h, err := range r.watchHistory(ctx, c) {
		if err != nil {
			return c, err
		}
		now = h.container
		awaited := func(t *api.Task) bool {
			return !t.GetStatus().GetState().Ended() && (t.Id == c.task.GetId() && version == 0 || version != 0 && h.run().Stopped)
		}
		if (h.removed || h.service.GetMeta().GetVersion() >= version) && !slices.ContainsFunc(h.tasks, awaited) {
			break
		}
	}
	return now, nil
}

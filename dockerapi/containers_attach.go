package dockerapi

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// detachAfter is how long a client stays attached after its input has ended, if that end does not
// close the program's input. The time lets the last input reach the program.
const detachAfter = time.Second

var streamRoutes = []route{
	{pattern: "POST /containers/{id}/attach", handle: (*request).attach, call: api.Control_Attach_FullMethodName},
	{pattern: "POST /containers/{id}/resize", handle: (*request).resizeContainer, call: api.Control_Attach_FullMethodName},
	{pattern: "POST /containers/{id}/exec", handle: (*request).createExec, call: api.Control_Exec_FullMethodName},
	{pattern: "POST /exec/{id}/start", handle: (*request).startExec},
	{pattern: "POST /exec/{id}/resize", handle: (*request).resizeExec},
	{pattern: "GET /exec/{id}/json", handle: (*request).inspectExec},
}

// attach connects the client to a container's program. If the container does not run, the client
// waits for the next start: `docker run` attaches first, so that it misses no output.
func (r *request) attach() error {
	c, err := r.container()
	if err != nil {
		return err
	}
	keys, err := parseDetachKeys(r.query("detachKeys"))
	if err != nil {
		return err
	}
	idle := c.task == nil || c.task.GetStatus().GetState().Ended() || c.run().GetStopped()
	if idle && c.run() == nil && r.flag("stream") {
		return dockerError(http.StatusConflict, "container %s is not running, and a task of a service never starts again; use `docker logs`", c.id())
	}
	settings := c.view().Spec().GetContainer()
	a := &attachment{size: newTerminal(nil), early: idle && r.flag("stream")}
	if idle {
		a.size = newTerminal(dockerspec.ConsoleSize(c.service.GetSpec()))
	}
	// The client starts the container as soon as it has the answer.
	defer r.server.attached.add(r.ID, c.id(), a)()
	format := logFormat{raw: settings.GetTty(), stdout: r.flag("stdout"), stderr: r.flag("stderr")}
	return r.hijack(format, func(to *console) {
		if settings.GetTty() { // Other input is data, which may hold any bytes.
			to.keys.keys = keys
		}
		if err := r.serveAttachment(to, c, a); err != nil {
			to.report(frameError, err)
		}
	})
}

// serveAttachment sends the log if the client asks for it, and then relays between the client and
// the program until one of them ends. The client learns the exit code from a request of its own.
func (r *request) serveAttachment(to *console, c *container, a *attachment) (err error) {
	early := a.early
	if r.flag("logs") && c.task != nil {
		err = r.replayLog(to, c.task)
	}
	if err == nil && early {
		c, err = r.nextTask(c)
		r.server.attached.begin(a)
	}
	if err != nil || c == nil || !r.flag("stream") {
		return err
	}
	task := c.task
	accepted, err := r.attachTo(to, task, a.size)
	switch ended := warden.CodeOf(api.FromError(err)) == warden.CodeConflict; {
	case ended && early:
		return r.replayMissed(to, c, task)
	case ended:
		return nil // The request that awaits the container says how the task has ended.
	case !accepted && early && task.AwaitClient && to.ctx.Err() == nil:
		// The program would wait for this client in vain, and then run without its input. The
		// docker command shows no frameError after a failed start.
		to.report(frameStderr, err)
		r.undoStart(c, task.Spec.GetForce())
	}
	return err
}

// replayLog sends the output that a task has written so far.
func (r *request) replayLog(to *console, task *api.Task) error {
	for chunk, err := range replies(r.ctx, r.Control.Logs, &api.ControlLogsRequest{References: []string{task.Id}, Tail: -1}) {
		if err == nil {
			err = to.send(r.appendChunk(nil, to.format, chunk))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replayMissed sends the log of a task that has ended before its waiting client could attach.
func (r *request) replayMissed(to *console, old *container, task *api.Task) error {
	for h, err := range r.watchHistory(r.ctx, old) {
		i := slices.IndexFunc(h.tasks, func(t *api.Task) bool { return t.Id == task.GetId() })
		switch {
		case err != nil || i < 0:
			return err
		case programBegan(h.tasks[i]):
			return r.replayLog(to, task)
		case h.tasks[i].GetStatus().GetState().Ended():
			return nil
		}
	}
	return nil
}

// nextTask returns the container once it has a newer task, or nil if the container is removed.
func (r *request) nextTask(old *container) (*container, error) {
	for h, err := range r.watchHistory(r.ctx, old) {
		if err != nil || h.task != nil && h.task.Id != old.task.GetId() {
			return h.container, err
		}
	}
	return nil, nil
}

// attachTo relays between the client and a task's program, and reports whether the node has
// accepted the client. CodeConflict means that the task has ended before the client got any output.
func (r *request) attachTo(to *console, task *api.Task, size *terminal) (accepted bool, err error) {
	settings := task.GetSpec().GetContainer()
	start := &api.ExecStart{Reference: task.Id, Stdin: r.flag("stdin") && settings.GetStdin() != api.Stdin_STDIN_UNSPECIFIED}
	if settings.GetTty() {
		start.Terminal = size.get()
	}
	closes := settings.GetStdin() == api.Stdin_STDIN_ONCE && !settings.GetTty()
	call, err := api.OpenExec(to.ctx, r.Control.Attach, start, 0)
	if err != nil {
		return false, err
	}
	var inputEnded func() bool
	if start.Stdin {
		to.feeds.Store(closes)
		inputEnded = func() bool {
			if !closes {
				time.AfterFunc(detachAfter, func() { to.end(errDetached) })
			}
			return closes
		}
	}
	_, err = to.relay(call, size, inputEnded)
	return true, err
}

// resizeContainer sets the size of a container's terminal through the caller's attachments.
func (r *request) resizeContainer() error {
	size, err := r.terminalSize()
	if err != nil {
		return err
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	if !r.server.attached.resize(r.ID, c.id(), size) {
		return dockerError(http.StatusConflict, "cannot resize the terminal of container %s: attach to the container first, through the same manager", c.id())
	}
	return r.reply(http.StatusOK, nil)
}

// attachment is one client that is attached to a container.
type attachment struct {
	size  *terminal
	early bool // the client waits for the container's next task; written under attachments.mu
}

type attachmentKey struct{ caller, container string }

// attachments holds the attached clients of a server. The zero value is ready to use.
type attachments struct {
	mu  sync.Mutex // guards all
	all map[attachmentKey][]*attachment
}

func (as *attachments) add(caller, container string, a *attachment) (remove func()) {
	key := attachmentKey{caller, container}
	as.mu.Lock()
	defer as.mu.Unlock()
	if as.all == nil {
		as.all = map[attachmentKey][]*attachment{}
	}
	as.all[key] = append(as.all[key], a)
	return func() {
		as.mu.Lock()
		defer as.mu.Unlock()
		if as.all[key] = slices.DeleteFunc(as.all[key], func(other *attachment) bool { return other == a }); len(as.all[key]) == 0 {
			delete(as.all, key)
		}
	}
}

// begin notes that the client has stopped waiting for a task.
func (as *attachments) begin(a *attachment) {
	as.mu.Lock()
	defer as.mu.Unlock()
	a.early = false
}

// waiting reports whether a client of the caller waits for the container's next task.
func (as *attachments) waiting(caller, container string) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	return slices.ContainsFunc(as.all[attachmentKey{caller, container}], func(a *attachment) bool { return a.early })
}

// resize passes the size to the caller's attachments, and reports whether there are any.
func (as *attachments) resize(caller, container string, size *api.TerminalSize) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	list := as.all[attachmentKey{caller, container}]
	for _, a := range list {
		a.size.set(size)
	}
	return len(list) > 0
}

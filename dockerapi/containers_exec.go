package dockerapi

import (
	"cmp"
	"errors"
	"math"
	"net/http"

	engine "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
)

// execFailed is the exit code of a command that was refused or lost. Docker uses it for every
// command that it cannot start.
const execFailed = 126

var errExecDetached = dockerError(http.StatusBadRequest, "a detached exec is not supported, because Warden ends a command when its client has gone; leave out -d, or use `docker run -d`")

// createExec checks a command and keeps it for startExec. Nothing reaches the cluster yet, so
// permissions and the zone's policy are checked at the start.
func (r *request) createExec() error {
	var asked struct {
		engine.ExecCreateRequest
		Detach    bool   // sent by the docker command before version 28
		Container string // sent by python3-docker; repeats the path
	}
	if err := r.decode(&asked); err != nil {
		return err
	}
	c, err := r.container()
	if err != nil {
		return err
	}
	start := &api.ExecStart{Reference: c.task.GetId(), Command: asked.Cmd, Env: asked.Env, Workdir: asked.WorkingDir, Stdin: asked.AttachStdin}
	switch state := c.task.GetStatus().GetState(); {
	case len(asked.Cmd) == 0:
		return dockerError(http.StatusBadRequest, "No exec command specified")
	case asked.Privileged:
		r.reportRefusal(warden.CodeDenied, c.task.GetId(), "", "--privileged")
		return dockerError(http.StatusForbidden, "--privileged is refused: a command has the same confinement as its container's program")
	case asked.User != "" && asked.User != c.task.GetSpec().GetContainer().GetUser():
		r.reportRefusal(warden.CodeDenied, c.task.GetId(), "", "--user")
		return dockerError(http.StatusForbidden, "--user is refused: a command runs as the user of its container's program")
	case asked.Detach:
		return errExecDetached
	case state < api.TaskState_TASK_STARTING || state.Ended():
		return dockerError(http.StatusConflict, "container %s is not running", c.id())
	}
	if err := start.Check(); err != nil {
		return err
	}
	keys, err := parseDetachKeys(asked.DetachKeys)
	if err != nil {
		return err
	}
	e := &exec{id: warden.NewID(), container: c.id(), start: start, detachKeys: keys, size: newTerminal(consoleSize(asked.ConsoleSize)),
		terminal: asked.Tty, stdout: asked.AttachStdout, stderr: asked.AttachStderr}
	r.server.execs.add(r.ID, e)
	return r.reply(http.StatusCreated, engine.ExecCreateResponse{ID: e.id})
}

// consoleSize converts Docker's pair of rows and columns. It returns nil for a missing size.
func consoleSize(size *[2]uint) *api.TerminalSize {
	if size == nil || *size == [2]uint{} {
		return nil
	}
	return &api.TerminalSize{Rows: uint32(min(size[0], math.MaxUint16)), Columns: uint32(min(size[1], math.MaxUint16))}
}

// startExec runs a command. The docker command hides the text of an HTTP error here, so a refusal
// goes to the user's standard error, as Docker's own failures do.
func (r *request) startExec() error {
	var asked struct {
		engine.ExecStartRequest
		// Older versions of the docker command repeat the request of createExec.
		User, DetachKeys, WorkingDir                        string
		Privileged, AttachStdin, AttachStdout, AttachStderr bool
		Env, Cmd                                            []string
	}
	if err := r.decode(&asked); err != nil {
		return err
	}
	if asked.Detach {
		return errExecDetached
	}
	e, err := r.server.execs.claim(r.ID, r.id())
	if err != nil {
		return err
	}
	code := execFailed
	finish := func() { r.server.execs.finish(e, code) }
	err = r.hijack(logFormat{raw: asked.Tty, stdout: e.stdout, stderr: e.stderr}, func(to *console) {
		defer finish() // The client asks for the exit code as soon as the connection closes.
		exit, err := r.runExec(to, e, consoleSize(asked.ConsoleSize))
		if exit != nil {
			code = int(exit.Code)
		}
		if exit.GetError() != "" {
			err = errors.New(exit.Error)
		}
		if err != nil {
			to.report(frameStderr, err)
		}
	})
	finish()
	return err
}

func (r *request) runExec(to *console, e *exec, size *api.TerminalSize) (*api.ExecExit, error) {
	start := api.Shallow(e.start)
	if e.terminal {
		start.Terminal = cmp.Or(size, e.size.get(), &api.TerminalSize{Rows: 24, Columns: 80})
		to.keys.keys = e.detachKeys // After these keys, the command runs on under this request.
	}
	call, err := api.OpenExec(to.ctx, r.Control.Exec, start, 0)
	if err != nil {
		return nil, err
	}
	var inputEnded func() bool
	if start.Stdin {
		inputEnded = func() bool { return true }
	}
	return to.relay(call, e.size, inputEnded)
}

func (r *request) resizeExec() error {
	size, err := r.terminalSize()
	if err != nil {
		return err
	}
	e, _, err := r.server.execs.find(r.ID, r.id())
	if err != nil {
		return err
	}
	if e.terminal {
		e.size.set(size)
	}
	return r.reply(http.StatusOK, nil)
}

func (r *request) inspectExec() error {
	e, progress, err := r.server.execs.find(r.ID, r.id())
	if err != nil {
		return err
	}
	return r.reply(http.StatusOK, engine.ExecInspectResponse{
		ID: e.id, ContainerID: e.container, Running: progress.running, ExitCode: progress.code,
		OpenStdin: e.start.Stdin, OpenStdout: e.stdout, OpenStderr: e.stderr,
		ProcessConfig: &engine.ExecProcessConfig{Tty: e.terminal, Entrypoint: e.start.Command[0], Arguments: e.start.Command[1:], Privileged: new(false)},
	})
}

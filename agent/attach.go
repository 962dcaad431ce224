package agent

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
)

const (
	// arrivalFor is how long a call waits for a task that is on its way to this node. It is shorter
	// than the time for which managers wait for the answer.
	arrivalFor = 5 * time.Second
	// tailMax is how many bytes of output are kept for one client once the program has ended. It
	// exceeds the buffers of the executors and of a Docker Engine.
	tailMax = 4 << 20
	// tailFor is how long the end of a task waits for the executor to hand over that output.
	tailFor = 30 * time.Second
	// messageBytes is about the memory that a message needs apart from its data.
	messageBytes = 128
)

// client is a caller that attaches to a task's program.
type client struct {
	*command
	// held ends the executor's connection. It ends after ctx; see onlyInput.killIfCutOff.
	held     context.Context
	steers   bool
	attached chan error   // gets the result of attach; capacity 1
	done     <-chan error // from the executor; set before attached gets nil
}

// attach connects the client to the program, and reports whether that has worked.
func (c *client) attach(a executor.Attacher) bool {
	var err error
	c.done, err = a.Attach(c.held, executor.Streams{Stdin: c.Stdin, Stdout: c.Stdout, Stderr: c.Stderr, Terminal: c.Terminal, Resize: c.Resize})
	c.attached <- err
	return err == nil
}

// serve connects a call to the task's program as soon as there is one. It returns how the program
// has ended, when c.output has taken the last of its output. The removal of the task does not end
// the call.
//
// A library that attaches to a running program, and asks for its logs too, can miss what the
// program writes between the log and the live output. `docker logs --follow` misses nothing.
func (t *task) serve(c *command, start *api.ExecStart) (executor.Exit, error) {
	t.a.mu.Lock()
	t.clients++
	life, settings := t.a.life, t.record.GetSpec().GetContainer()
	t.a.mu.Unlock()
	input := &onlyInput{t: t, from: c.Stdin}
	if settings.GetStdin() == api.Stdin_STDIN_UNSPECIFIED {
		c.stdin.Close() // Input that nobody takes would hold up the sizes behind it.
		c.Stdin = nil
	} else if c.Stdin != nil && settings.GetStdin() == api.Stdin_STDIN_ONCE && !settings.GetTty() {
		c.Stdin = input
	}
	held, detach := context.WithCancel(context.WithoutCancel(c.ctx))
	defer detach()
	lose := sync.OnceFunc(func() {
		input.killIfCutOff(life)
		detach()
	})
	defer context.AfterFunc(c.ctx, lose)()
	if c.Resize = c.sizes; !start.GetSteers() {
		c.Terminal, c.Resize = nil, nil
	}
	written, complete, sent := make(chan *api.ExecOutput), make(chan struct{}), make(chan struct{})
	c.Stdout, c.Stderr = outlet{held, written, false}, outlet{held, written, true}
	go func() { // ends with c.ctx at the latest
		defer close(sent)
		spool(c.ctx, written, c.output, t.exited, complete)
	}()
	exit, err := t.stream(&client{command: c, held: held, steers: start.GetSteers(), attached: make(chan error, 1)})
	if c.ctx.Err() != nil {
		lose()
	}
	t.a.mu.Lock()
	t.clients--
	t.a.wake()
	t.a.mu.Unlock()
	close(complete)
	<-sent
	return exit, err
}

// stream attaches the client, and waits until the executor has written all output.
func (t *task) stream(c *client) (executor.Exit, error) {
	select {
	case t.callers <- c:
	case <-t.begun:
		attacher, able := t.exec.(executor.Attacher)
		switch {
		case t.exec == nil:
			return t.neverRan()
		case !able:
			return executor.Exit{}, warden.Errorf(warden.CodeUnsupported, "", "the node's executor cannot attach clients to tasks")
		}
		c.attach(attacher)
	case <-c.ctx.Done():
		return executor.Exit{}, c.ctx.Err()
	}
	if err := <-c.attached; err != nil {
		return executor.Exit{}, err
	}
	if err := executor.Await(c.ctx, t.begun); err != nil {
		return executor.Exit{}, err
	}
	if t.exec == nil {
		return t.neverRan()
	}
	if err := <-c.done; warden.CodeOf(err) == warden.CodeConflict {
		// To callers, CodeConflict means that there was no program to attach to.
		return executor.Exit{}, warden.Recode(warden.CodeInternal, "", err)
	} else if err != nil {
		return executor.Exit{}, err
	}
	if err := executor.Await(c.ctx, t.exited); err != nil {
		return executor.Exit{}, err
	}
	return t.exit, warden.Recode(warden.CodeInternal, "waiting for the program", t.waitError)
}

// neverRan returns what a client learns of a task that has ended without a program.
func (t *task) neverRan() (executor.Exit, error) {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if code := t.status.GetExitCode(); code != 0 {
		return executor.Exit{Code: int(code), Error: t.status.GetError()}, nil
	}
	return executor.Exit{}, warden.Errorf(warden.CodeConflict, "", "the task has not started: %s", cmp.Or(t.status.GetError(), t.status.GetMessage()))
}

// refusedExit returns the exit code that a shell would have after this error of Executor.Start, or
// no exit code if the fault is not the program's.
func refusedExit(err error) executor.Exit {
	if refused, ok := errors.AsType[*executor.ProgramError](err); ok {
		return executor.Exit{Code: refused.Code}
	}
	return executor.Exit{}
}

// spool passes messages on, one at a time, so that a slow client slows the program down. Once
// exited is closed, it takes up to tailMax bytes ahead of the client, so that the task can be
// removed without the client losing output. spool returns when complete is closed and everything
// is passed on, or when ctx ends.
func spool(ctx context.Context, from <-chan *api.ExecOutput, to chan<- *api.ExecOutput, exited, complete <-chan struct{}) {
	size := func(out *api.ExecOutput) int { return len(out.GetStdout()) + len(out.GetStderr()) + messageBytes }
	var held []*api.ExecOutput
	for room := 1; complete != nil || len(held) > 0; {
		var take <-chan *api.ExecOutput
		var give chan<- *api.ExecOutput
		var oldest *api.ExecOutput
		if room > 0 {
			take = from
		}
		if len(held) > 0 {
			give, oldest = to, held[0]
		}
		select {
		case out := <-take:
			held, room = append(held, out), room-size(out)
		case give <- oldest:
			held[0] = nil
			held, room = held[1:], room+size(oldest)
		case <-exited:
			exited, room = nil, room+tailMax
		case <-complete:
			complete = nil
		case <-ctx.Done():
			return
		}
	}
}

// awaitClient holds the program back until a client that steers the task has attached, or
// api.ClientWait has passed. In the second case, an input that only the first client would write
// to ends. ctx is the context of the start, and life outlasts the task.
func (t *task) awaitClient(ctx, life context.Context, a executor.Attacher, stdin api.Stdin) error {
	late := time.NewTimer(api.ClientWait)
	defer late.Stop()
	for {
		select {
		case c := <-t.callers:
			if c.attach(a) && c.steers {
				t.attachWaiting(a)
				return nil
			}
		case <-late.C:
			t.a.cfg.Logger.Warn("no client has attached to the task, so its program starts without one", "task_id", t.id, "waited", api.ClientWait)
			if stdin != api.Stdin_STDIN_ONCE {
				return nil
			}
			_, err := a.Attach(life, executor.Streams{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard})
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// attachWaiting attaches the clients that are waiting at this moment.
func (t *task) attachWaiting(a executor.Attacher) {
	for range api.AttachesPerNode {
		select {
		case c := <-t.callers:
			c.attach(a)
		default:
			return
		}
	}
}

// awaitTails waits until the executor has handed the ended program's last output to the attached
// clients. The end of a task is reported only afterwards, because a manager may answer the report
// with the order to remove the task.
func (t *task) awaitTails(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, tailFor)
	defer cancel()
	t.a.await(ctx, func() bool { return t.clients == 0 || t.a.closed })
}

// awaitArrival gives a task the time to arrive. A manager may send a request to attach before it
// sends the task.
func (s *session) awaitArrival(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(ctx, arrivalFor)
	defer cancel()
	s.a.await(ctx, func() bool { return s.ruled && s.a.tasks[id] != nil && s.a.tasks[id].record != nil })
}

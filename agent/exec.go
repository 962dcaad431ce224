package agent

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/executor"
)

// execConfirmFor is how long an accepted command waits for the message that starts it.
const execConfirmFor = time.Minute

type execStream = grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]

// Exec serves a request about a task (see jobFor) or attaches the caller to the task's program, and
// logs the request or its refusal. The command is killed, or the caller is detached, if the call or
// the session ends, or if the zone forbids what the caller does. The errors do not name the task,
// because the manager adds the name.
func (s *session) Exec(stream execStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	start := first.GetStart()
	log := api.ExecLog(s.a.cfg.Logger).With(start.LogAttrs()...).With("manager_id", s.manager)
	ctx, end := context.WithCancelCause(stream.Context())
	defer end(nil)
	if start.GetAttach() {
		s.awaitArrival(ctx, start.GetReference())
	}
	run, dropped, err := s.admitExec(start, end)
	if err != nil {
		log.Warn("refused "+start.Word(), "error", err)
		return err
	}
	defer s.forgetExec(start)
	go func() { // ends with ctx
		select {
		case <-s.over:
			end(warden.Errorf(warden.CodeUnavailable, "", "the node's session has ended"))
		case <-dropped:
			end(warden.Errorf(warden.CodeConflict, "", "the task is being removed"))
		case <-ctx.Done():
		}
	}()
	c := newCommand(ctx, start)
	go func() { // ends with the stream, which ends when Exec returns
		if err := c.receive(stream); err != nil {
			end(err)
		}
	}()
	defer c.stdin.Close()
	if err := c.confirm(stream); err != nil {
		return err
	}

	log.Info("began " + start.Word())
	var exit executor.Exit
	var failed error
	go func() { // ends with ctx at the latest
		defer close(c.ended)
		begun := time.Now()
		exit, failed = run(c)
		if ctx.Err() != nil {
			failed = context.Cause(ctx)
		}
		log := log.With("duration", time.Since(begun).Round(time.Millisecond))
		switch {
		case stream.Context().Err() != nil:
			log.Info("ended "+start.Word(), "error", "the caller has gone")
		case failed != nil:
			log.Info("ended "+start.Word(), "error", failed)
		default:
			// The exit's error may quote the command.
			log.Info("ended "+start.Word(), "exit_code", exit.Code)
		}
	}()
	c.send(stream, end)
	if failed != nil {
		return failed
	}
	if exit.Error == "" && endedForMemory(exit) {
		exit.Error = "the task reached its memory limit, and the kernel killed a process"
	}
	return stream.Send(&api.ExecOutput{Of: &api.ExecOutput_Exit{Exit: &api.ExecExit{Code: uint32(exit.Code), Error: reportable(exit.Error)}}})
}

// admitExec decides whether the request may be served. If so, it records end as the way to end the
// call, and the caller must call forgetExec. run serves the request. dropped is closed if the call
// must end because the task is being removed.
func (s *session) admitExec(start *api.ExecStart, end context.CancelCauseFunc) (run job, dropped <-chan struct{}, err error) {
	if err := start.Check(); err != nil {
		return nil, nil, err
	}
	a := s.a
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := s.checkCaller(start.GetCaller()); err != nil {
		return nil, nil, err
	}
	if err := a.taskPolicy.CheckExec(s.zone); err != nil && start.Acts() {
		return nil, nil, err
	}
	t := a.tasks[start.GetReference()]
	if start.GetAttach() {
		run, err = func(c *command) (executor.Exit, error) { return t.serve(c, start) }, t.checkAssigned()
	} else if err = t.checkRunning(); err == nil {
		run, err = jobFor(start, t.exec)
		dropped = t.drop
	}
	alike := 1
	for other := range s.execs {
		if other.Runs() == start.Runs() {
			alike++
		}
	}
	if err := cmp.Or(err, start.CheckCount(alike)); err != nil {
		return nil, nil, err
	}
	if s.execs == nil {
		s.execs = map[*api.ExecStart]context.CancelCauseFunc{}
	}
	s.execs[start] = end
	return run, dropped, nil
}

// checkCaller returns why the session cannot serve an operator's request about a task. The caller
// holds Agent.mu.
func (s *session) checkCaller(who *api.Actor) error {
	switch {
	case who.GetName() == "":
		return warden.Errorf(warden.CodeDenied, "", "the request does not name its caller")
	// A daemon that has just started has adopted tasks, but does not know the zone's policy yet.
	case s.a.session != s || !s.ruled:
		return warden.Errorf(warden.CodeUnavailable, "", "the node has not received its zone's policy in this session")
	}
	return nil
}

// checkAssigned returns an error unless the task is assigned to this node and has not ended. t may
// be nil. The caller holds Agent.mu.
func (t *task) checkAssigned() error {
	switch {
	case t != nil && (t.dropping || t.status.GetState().Ended()):
		return warden.Errorf(warden.CodeConflict, "", "%s", strings.TrimSuffix("the task has ended: "+t.status.GetError(), ": "))
	case t == nil || t.record == nil:
		return warden.Errorf(warden.CodeUnavailable, "", "the node has not received the task yet")
	}
	return nil
}

// checkRunning returns CodeConflict unless the task's program runs. t may be nil. The caller holds
// Agent.mu.
func (t *task) checkRunning() error {
	err := t.checkAssigned()
	if warden.CodeOf(err) == warden.CodeUnavailable || err == nil && t.exec == nil {
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task has not started yet"), "see `wardenctl service ps`")
	}
	return err
}

func (s *session) forgetExec(start *api.ExecStart) {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	delete(s.execs, start)
}

// ruleExecs applies the policy of an assignment set to the calls of the current session s. It
// logs each change of the rule, so that the node's log shows when a manager has lifted the ban. The
// caller holds mu, and has not replaced a.taskPolicy yet.
func (a *Agent) ruleExecs(s *session, policy *api.TaskPolicy) {
	s.ruled = true
	if forbidden := policy.GetExecForbidden(); forbidden != a.taskPolicy.GetExecForbidden() {
		api.ExecLog(a.cfg.Logger).Info("received the zone's rule for exec", "zone", s.zone, "forbidden", forbidden, "manager_id", s.manager)
	}
	if err := policy.CheckExec(s.zone); err != nil {
		for start, end := range s.execs {
			switch {
			case start.Runs():
				end(warden.Wrap("the node has killed the command", err))
			case start.Acts():
				end(warden.Wrap("the node has detached the client", err))
			}
		}
	}
}

// command connects the streams of a command or a program to a call of Exec. It buffers nothing, so
// gRPC's window for the call is all that a slow reader costs, and other calls are not held up.
type command struct {
	executor.Command
	ctx       context.Context
	stdin     *io.PipeReader
	feed      *io.PipeWriter             // the other end of stdin
	sizes     chan executor.TerminalSize // holds the newest size; capacity 1
	output    chan *api.ExecOutput       // unbuffered
	ended     chan struct{}              // closed when the command has ended
	confirmed chan struct{}              // closed at the caller's second message
}

func newCommand(ctx context.Context, start *api.ExecStart) *command {
	c := &command{ctx: ctx, sizes: make(chan executor.TerminalSize, 1), output: make(chan *api.ExecOutput), ended: make(chan struct{}), confirmed: make(chan struct{})}
	c.Command = executor.Command{Args: start.GetCommand(), Env: start.GetEnv(), Workdir: start.GetWorkdir(), Stdout: outlet{ctx, c.output, false}, Stderr: outlet{ctx, c.output, true}}
	if c.stdin, c.feed = io.Pipe(); start.GetStdin() {
		c.Stdin = c.stdin
	} else {
		c.feed.Close()
	}
	if size := start.GetTerminal(); size != nil {
		c.Terminal, c.Resize = new(sizeOf(size)), c.sizes
	}
	return c
}

func sizeOf(size *api.TerminalSize) executor.TerminalSize {
	return executor.TerminalSize{Rows: uint16(size.GetRows()), Columns: uint16(size.GetColumns())}
}

// confirm tells the caller that the command is accepted, and waits for the caller's next message.
func (c *command) confirm(stream execStream) error {
	if err := stream.Send(&api.ExecOutput{}); err != nil {
		return err
	}
	select {
	case <-c.confirmed:
	case <-c.ctx.Done():
	case <-time.After(execConfirmFor):
		return warden.Errorf(warden.CodeTimeout, "", "the caller did not confirm the command within %s", execConfirmFor)
	}
	return context.Cause(c.ctx)
}

// receive passes the caller's messages on to the command. It returns nil if the caller closes its
// side of the call. After an error it leaves the input open, because the command must not take a
// part of its input for the whole.
func (c *command) receive(stream execStream) error {
	for first := true; ; first = false {
		in, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && first:
			return invalid("the caller did not confirm the command")
		case errors.Is(err, io.EOF):
			return c.feed.Close()
		case err != nil:
			return api.FromError(err)
		}
		if err := in.Check(); err != nil {
			return err
		}
		if first {
			close(c.confirmed)
		}
		switch {
		case len(in.GetStdin()) > 0:
			// Input after the end of the input or of the command is dropped.
			c.feed.Write(in.GetStdin())
		case in.GetStdinClosed():
			c.feed.Close()
		case in.GetResize() != nil:
			select {
			case <-c.sizes:
			default:
			}
			c.sizes <- sizeOf(in.GetResize())
		}
	}
}

// Commands share the node's connection with its heartbeats. Each busy command delays a heartbeat by
// the time that 16 KiB take, and the connection ends after 10 seconds without an answer.

// send sends the command's output, and an empty message in each heartbeat period, until the command
// has ended. If the stream fails, send calls end and still waits for the command.
func (c *command) send(stream execStream, end context.CancelCauseFunc) {
	pulse := time.NewTicker(warden.HeartbeatPeriod)
	defer pulse.Stop()
	for {
		out := &api.ExecOutput{}
		select {
		case out = <-c.output:
		case <-pulse.C:
		case <-c.ended:
			return
		}
		if err := stream.Send(out); err != nil {
			end(api.FromError(err))
		}
	}
}

// outlet is the standard output or standard error of a command.
type outlet struct {
	ctx    context.Context
	to     chan<- *api.ExecOutput
	stderr bool
}

// Write blocks while the caller does not read, and fails once the command must end.
func (o outlet) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, api.ExecChunkMax) {
		data := bytes.Clone(chunk)
		out := &api.ExecOutput{Of: &api.ExecOutput_Stdout{Stdout: data}}
		if o.stderr {
			out.Of = &api.ExecOutput_Stderr{Stderr: data}
		}
		select {
		case o.to <- out:
			n += len(chunk)
		case <-o.ctx.Done():
			return n, context.Cause(o.ctx)
		}
	}
	return n, nil
}

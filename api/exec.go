package api

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/taskspec"
)

// Limits of the commands that operators run in tasks.
const (
	ExecChunkMax = 32 << 10 // bytes of input or output in one message
	ExecsPerNode = 64       // commands that run on one node at once

	execStartMax = 256 << 10 // bytes of a command with its environment and working directory
	// execSilences is the number of heartbeat periods without any message after which a call counts
	// as lost. Periods are counted instead of time, so that a suspended caller can resume.
	execSilences = 10
)

// Check checks the form and size of the request. Errors: CodeInvalid, CodeTooLarge.
func (s *ExecStart) Check() error {
	if s == nil {
		return warden.Errorf(warden.CodeInvalid, "", "the first message names no command")
	}
	if n := proto.Size(&ExecStart{Command: s.Command, Env: s.Env, Workdir: s.Workdir}); n > execStartMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the command and its environment have %d bytes; the limit is %d", n, execStartMax)
	}
	if err := s.Terminal.check(); err != nil {
		return err
	}
	return taskspec.CheckExec(s.Command, s.Env, s.Workdir)
}

// Check checks a message that follows the first one. Errors: CodeInvalid, CodeTooLarge.
func (in *ExecInput) Check() error {
	switch {
	case in.GetStart() != nil:
		return warden.Errorf(warden.CodeInvalid, "", "one call runs only one command")
	case len(in.GetStdin()) > ExecChunkMax:
		return warden.Errorf(warden.CodeTooLarge, "", "a message has %d bytes of input; the limit is %d", len(in.GetStdin()), ExecChunkMax)
	}
	return in.GetResize().check()
}

func (t *TerminalSize) check() error {
	if max(t.GetRows(), t.GetColumns()) > math.MaxUint16 {
		return warden.Errorf(warden.CodeInvalid, "", "a terminal has at most %d rows and columns", math.MaxUint16)
	}
	return nil
}

// ExecLog returns a logger that writes to base whatever level the daemon was started with. A
// command changes no record, so the log is its only trace.
func ExecLog(base *slog.Logger) *slog.Logger { return slog.New(everyLevel{base.Handler()}) }

// everyLevel is a handler that drops no record.
type everyLevel struct{ slog.Handler }

func (everyLevel) Enabled(context.Context, slog.Level) bool { return true }

func (h everyLevel) WithAttrs(attrs []slog.Attr) slog.Handler {
	return everyLevel{h.Handler.WithAttrs(attrs)}
}

func (h everyLevel) WithGroup(name string) slog.Handler { return everyLevel{h.Handler.WithGroup(name)} }

// LogAttrs returns the keys and values that describe the request in a daemon's log. Arguments and
// variables often hold passwords, so they are only counted. The program is cut at the first space
// or "=", because users type a whole command line or an assignment in its place by mistake.
func (s *ExecStart) LogAttrs() []any {
	program, arguments := "", 0
	if words := s.GetCommand(); len(words) > 0 {
		program, arguments = words[0], len(words)-1
	}
	if i := strings.IndexFunc(program, func(r rune) bool { return r == '=' || unicode.IsSpace(r) }); i >= 0 {
		program = program[:i] + "…"
	}
	who := s.GetCaller()
	return []any{"exec_id", warden.Clip(s.GetId()), "subject", warden.Clip(who.GetKind() + ":" + who.GetName()), "via", warden.Clip(who.GetVia()),
		"task_id", warden.Clip(s.GetReference()), "program", warden.Clip(program), "arguments", arguments, "variables", len(s.GetEnv()),
		"stdin", s.GetStdin(), "terminal", s.GetTerminal() != nil}
}

// CheckExec returns a CodeWrongZone error if the policy of the zone forbids commands in tasks.
func (p *TaskPolicy) CheckExec(zone string) error {
	if !p.GetExecForbidden() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %q forbids exec", zone),
		"read the task's output with `wardenctl service logs`, or allow exec with `wardenctl zone update --exec allow "+zone+"`")
}

// ExecCall is the caller's end of a command that a node has accepted. The node runs the command
// when the first message is sent. One goroutine may call Send while another calls Recv.
type ExecCall struct {
	stream grpc.BidiStreamingClient[ExecInput, ExecOutput]
	ctx    context.Context
	end    context.CancelCauseFunc
	// silent is 0 outside of Recv. During Recv, it is 1 plus the periods that Recv has waited.
	silent atomic.Int32
}

// OpenExec offers a command through call, which is Control.Exec, Peer.RelayExec or Session.Exec of
// a client. It waits until the node has accepted the command. If patience is not 0 and passes
// first, OpenExec returns CodeTimeout. After any error, the command has not run and never will.
//
// The call lasts until ctx ends or Close is called.
func OpenExec(ctx context.Context, call func(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[ExecInput, ExecOutput], error),
	start *ExecStart, patience time.Duration) (*ExecCall, error) {
	c := &ExecCall{}
	c.ctx, c.end = context.WithCancelCause(ctx)
	if patience > 0 {
		defer time.AfterFunc(patience, func() { c.end(warden.Errorf(warden.CodeTimeout, "", "no answer within %s", patience)) }).Stop()
	}
	var err error
	if c.stream, err = call(c.ctx, grpc.MaxCallRecvMsgSize(ExecChunkMax+1<<10)); err == nil {
		// io.EOF says only that the call has ended. Recv says why.
		if err = c.stream.Send(&ExecInput{Of: &ExecInput_Start{Start: start}}); err == nil || errors.Is(err, io.EOF) {
			_, err = c.stream.Recv()
		}
	}
	if err != nil {
		defer c.Close()
		return nil, c.why(err)
	}
	go c.watch() // ends with the call
	return c, nil
}

// watch ends the call if Recv waits for too long.
func (c *ExecCall) watch() {
	tick := time.NewTicker(warden.HeartbeatPeriod)
	defer tick.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}
		if n := c.silent.Load(); n > execSilences {
			c.end(warden.Errorf(warden.CodeUnavailable, "", "nothing has come from the node for %s", execSilences*warden.HeartbeatPeriod))
		} else if n > 0 {
			c.silent.CompareAndSwap(n, n+1)
		}
	}
}

// why returns the reason for an error of the stream.
func (c *ExecCall) why(err error) error {
	switch {
	case c.ctx.Err() != nil:
		return context.Cause(c.ctx)
	case errors.Is(err, io.EOF):
		return warden.Errorf(warden.CodeUnavailable, "", "the call ended without an exit code")
	}
	return err
}

// Send sends a message, and blocks while the command does not take its input. It reports whether
// the call is still open. If it is not, Recv says why.
func (c *ExecCall) Send(in *ExecInput) bool { return c.stream.Send(in) == nil }

// Recv returns the next message. It must not be called after the message with the exit code. An
// error of the other side is gRPC's (see FromError).
func (c *ExecCall) Recv() (*ExecOutput, error) {
	c.silent.Store(1)
	defer c.silent.Store(0)
	out, err := c.stream.Recv()
	if err != nil {
		return nil, c.why(err)
	}
	if exit := out.GetExit(); exit != nil {
		exit.Code = min(exit.Code, math.MaxUint8) // or a shell would read 256 as success
	}
	return out, nil
}

// Close ends the call. The node kills the command if it still runs.
func (c *ExecCall) Close() { c.end(nil) }

// Done returns a channel that is closed when Close is called or the call's context ends.
func (c *ExecCall) Done() <-chan struct{} { return c.ctx.Done() }

// Relay tells the caller behind from that the node has accepted the command, and passes messages on
// in both directions until the command has ended. It holds one message of each direction at a time,
// so a slow reader slows the writer down. Relay closes the call.
func (c *ExecCall) Relay(from grpc.BidiStreamingServer[ExecInput, ExecOutput]) (*ExecExit, error) {
	defer c.Close()
	go func() { // ends with from, which ends when its handler returns
		for {
			in, err := from.Recv()
			if errors.Is(err, io.EOF) {
				c.stream.CloseSend()
				return
			}
			if err == nil {
				err = in.Check()
			}
			if err != nil {
				c.end(err)
				return
			}
			if !c.Send(in) {
				return
			}
		}
	}()
	for out := (&ExecOutput{}); ; {
		err := from.Send(out)
		if exit := out.GetExit(); err != nil || exit != nil {
			return exit, FromError(err)
		}
		if out, err = c.Recv(); err != nil {
			return nil, FromError(err)
		}
	}
}

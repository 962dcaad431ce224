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
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/taskspec"
)

// Limits of the commands that operators run in tasks.
const (
	ExecChunkMax = 32 << 10 // bytes of input or output in one message
	ExecsPerNode = 64       // commands that run on one node at once
	// AttachesPerNode is the number of clients that are attached to the tasks of one node at once.
	AttachesPerNode = 128
	ProcessesMax    = 1024 // processes in a ProcessList

	execStartMax = 256 << 10 // bytes of a command with its environment and working directory
	copyPathMax  = 1024      // bytes of the path of a copy, which the audit log records in full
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
	switch {
	case s.Runs() && s.Copy == nil:
		return taskspec.CheckExec(s.Command, s.Env, s.Workdir)
	case len(s.Command)+len(s.Env)+len(s.Workdir) > 0:
		return warden.Errorf(warden.CodeInvalid, "", "a request to %s takes no command, variables or working directory", s.Word())
	case s.Attach && s.Top, !s.Runs() && s.Copy != nil:
		return warden.Errorf(warden.CodeInvalid, "", "a request may ask for only one of attach, top and copy")
	case s.Copy != nil:
		return s.Copy.check()
	}
	return nil
}

func (c *FileCopy) check() error {
	switch {
	case c.Direction < FileCopy_STAT || c.Direction > FileCopy_IN:
		return warden.Errorf(warden.CodeInvalid, "", "the request does not say in which direction to copy")
	case len(c.Path) > copyPathMax:
		return warden.Errorf(warden.CodeTooLarge, "", "the path has %d bytes; the limit is %d", len(c.Path), copyPathMax)
	case !strings.HasPrefix(c.Path, "/") || strings.Contains(c.Path, "\x00") || !utf8.ValidString(c.Path):
		return warden.Errorf(warden.CodeInvalid, "", "the path %q must be absolute, in UTF-8, and without a NUL", warden.Clip(c.Path))
	}
	return nil
}

// Word returns "stat", "out" or "in".
func (d FileCopy_Direction) Word() string { return strings.ToLower(d.String()) }

// Word returns "exec", "attach", "top" or "copy", the name of the request in logs.
func (s *ExecStart) Word() string {
	switch {
	case s.GetAttach():
		return "attach"
	case s.GetTop():
		return "top"
	case s.GetCopy() != nil:
		return "copy"
	}
	return "exec"
}

// Runs reports whether the request starts a process in the task, as a command and a copy do. The
// other requests need only the right to read. They count towards AttachesPerNode, so that readers
// cannot use up ExecsPerNode.
func (s *ExecStart) Runs() bool { return !s.GetAttach() && !s.GetTop() }

// Acts reports whether the caller acts inside the task, by starting a process or by writing to the
// program's input. Such a request is subject to the zone's rule about exec.
func (s *ExecStart) Acts() bool { return s.Runs() || s.GetStdin() }

// CheckCount returns CodeLimited if a node cannot serve n requests of this kind at once.
func (s *ExecStart) CheckCount(n int) error {
	switch {
	case !s.Runs() && n > AttachesPerNode:
		return warden.Hint(warden.Errorf(warden.CodeLimited, "", "%d clients are attached to the node's tasks already; that is the limit", AttachesPerNode), "detach one of these clients")
	case s.Runs() && n > ExecsPerNode:
		return warden.Hint(warden.Errorf(warden.CodeLimited, "", "%d commands are running on the node already; that is the limit", ExecsPerNode), "end one of these commands")
	}
	return nil
}

// Check checks the signal, which must have its canonical name, and the grace period. Errors:
// CodeInvalid.
func (r *SignalRequest) Check() error {
	switch name := r.GetSignal(); {
	case name == "" && !r.GetStop():
		return warden.Errorf(warden.CodeInvalid, "", "the request names no signal")
	case name != "" && (len(name) > len("SIGRTMIN+30") || taskspec.SignalNumber(name) == 0):
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "there is no signal %q", warden.Clip(name)), "give a name such as SIGHUP, or a number")
	case r.GetStop() && time.Duration(r.GetGraceNs()) > warden.StopGraceMax:
		return warden.Errorf(warden.CodeInvalid, "", "the grace period is %s; the limit is %s", time.Duration(r.GetGraceNs()), warden.StopGraceMax)
	}
	return nil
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
	attrs := []any{"exec_id", warden.Clip(s.GetId()), "subject", warden.Clip(who.GetKind() + ":" + who.GetName()), "via", warden.Clip(who.GetVia()),
		"task_id", warden.Clip(s.GetReference())}
	if c := s.GetCopy(); c != nil {
		attrs = append(attrs, "direction", c.GetDirection().Word(), "path", warden.Clip(c.GetPath()))
	} else if s.Runs() {
		attrs = append(attrs, "program", warden.Clip(program), "arguments", arguments, "variables", len(s.GetEnv()))
	}
	return append(attrs, "stdin", s.GetStdin(), "terminal", s.GetTerminal() != nil)
}

// CheckExec returns a CodeWrongZone error if the policy of the zone forbids commands in tasks.
func (p *TaskPolicy) CheckExec(zone string) error {
	if !p.GetExecForbidden() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %q forbids exec", zone),
		"read the task's output with `wardenctl service logs`, or let operators reach the secrets of the zone's tasks: "+
			"`wardenctl zone update --exec allow "+zone+"`")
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

// OpenExec offers a command through call, which is a client's method that takes ExecInput, such as
// Control.Exec or Session.Exec. It waits until the node has accepted the command. If patience is
// not 0 and passes first, OpenExec returns CodeTimeout. After any error, the command has not run
// and never will.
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

package tasks

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/store"
)

// Exec runs a command in a task, and relays its input and output.
func Exec(s *core.Call, from core.ExecStream, asked *api.ExecStart) error {
	e := newExecution(s, asked, "running a command", "running a command in")
	// The record leaves out the command, whose arguments may be secret.
	return e.run(from, "the node kills the command; check what the command has done before you repeat it", e.checkExec)
}

// run serves a request that starts a process in the task, if the request passes the check. The
// audit record has the details. See relay for lostHint.
func (e *execution) run(from core.ExecStream, lostHint string, check func(*store.View) error, details ...*api.AuditField) error {
	s := e.call
	done, room := s.Limits.Execs.Try(s.Who(), 1)
	if room {
		defer done()
	}
	return e.relay(from, lostHint, func(ctx context.Context) error {
		if !room {
			return warden.Hint(warden.Errorf(warden.CodeLimited, "", "too many commands are running through this manager; "+
				"the limit is %d for one caller, and %d for all",
				s.Limits.Execs.Each, s.Limits.Execs.Total), "end one of these commands, or use another manager")
		}
		if err := e.admit(ctx, check, details...); err != nil {
			return err
		}
		return e.offer(ctx, check, "the command has not run; see `wardenctl node ls`")
	})
}

// execution is one call of Exec, Attach, Copy or Top.
type execution struct {
	target
	start    *api.ExecStart // what the node gets
	accepted *api.ExecCall  // nil until the node has accepted the request
}

// newExecution copies only the fields of the request that the caller may choose.
func newExecution(s *core.Call, asked *api.ExecStart, op, doing string) *execution {
	return &execution{target: target{call: s, reference: asked.GetReference(), op: op, doing: doing},
		start: &api.ExecStart{Reference: asked.GetReference(), Command: asked.GetCommand(), Env: asked.GetEnv(), Workdir: asked.GetWorkdir(),
			Stdin: asked.GetStdin(), Terminal: asked.GetTerminal(), Caller: s.Actor, Id: warden.NewID()}}
}

// relay calls open, which must end with offer, and then relays input and output. It logs the
// request before the node serves it, and logs how the request ended or why it was refused. lostHint
// is the hint if the connection to the node breaks.
func (e *execution) relay(from core.ExecStream, lostHint string, open func(context.Context) error) error {
	ctx, cancel := context.WithCancel(from.Context())
	defer cancel()
	err := e.start.Check()
	if err == nil {
		err = open(ctx)
	}
	word := e.start.Word()
	log := api.ExecLog(e.call.Logger).With(e.start.LogAttrs()...).With("service", e.task.GetServiceName(), "node_id", e.task.GetNodeId())
	if err != nil {
		log.Warn("refused "+word, "error", err)
		return warden.Wrap(e.op, err)
	}
	log.Info("began " + word)
	begun := time.Now()
	exit, err := e.accepted.Relay(from)
	log = log.With("duration", time.Since(begun).Round(time.Millisecond))
	switch {
	case exit != nil:
		// The exit's error may quote the command.
		log.Info("ended "+word, "exit_code", exit.GetCode())
	case ctx.Err() != nil:
		log.Info("ended "+word, "error", "the caller has gone")
	default:
		log.Info("ended "+word, "error", err)
	}
	if warden.CodeOf(err) == warden.CodeUnavailable {
		err = warden.Hint(warden.Wrap("the connection to the node was lost", err), lostHint)
	}
	return warden.Wrap(e.op, err)
}

// offer offers the request to the task's node; see target.reach.
func (e *execution) offer(ctx context.Context, check func(*store.View) error, hint string) error {
	return e.reach(ctx, check, func() (err error) {
		e.accepted, err = e.call.OpenExec(ctx, e.task.GetNodeId(), e.start)
		return err
	}, hint)
}

// locate finds the task in v, and names it and v in the request for the node.
func (e *execution) locate(v *store.View) error {
	err := e.find(v)
	e.start.Reference, e.start.Index = e.reference, v.Index()
	return err
}

// checkExec finds the task, and returns why the command cannot run in it according to v.
func (e *execution) checkExec(v *store.View) error {
	if e.call.OpenExec == nil {
		return core.ErrNoRelay
	}
	return e.checkRun(v, "exec")
}

// checkRun finds the task, and returns why the caller cannot start a process in it according to v.
// See checkAlive for feature.
func (e *execution) checkRun(v *store.View, feature string) error {
	if err := e.locate(v); err != nil {
		return err
	}
	if err := e.mayAct(v); err != nil {
		return err
	}
	return e.checkAlive(feature)
}

// mayAct returns a denial unless both the caller's grants and the task's zone allow exec.
func (e *execution) mayAct(v *store.View) error {
	if err := e.call.AuthoriseExec(v, e.task); err != nil {
		return err
	}
	zone := e.task.GetSpec().GetZone()
	if err := v.Zone(zone).GetTaskPolicy().CheckExec(zone); err != nil {
		return core.AsDenial(err)
	}
	return nil
}

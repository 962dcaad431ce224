package tasks

import (
	"cmp"
	"context"
	"strconv"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/store"
	"warden/taskspec"
)

// SignalTask records a signal in the audit log, and has the task's node send it. The node knows the
// request by its ID, so a repeated call sends one signal.
func SignalTask(ctx context.Context, s *core.Call, r *api.SignalRequest) (*api.SignalReply, error) {
	t := target{call: s, reference: r.GetReference(), op: "sending a signal", doing: "sending a signal to"}
	id, err := core.RequestOf(ctx, s.Actor)
	req := &api.SignalRequest{Signal: taskspec.SignalName(r.GetSignal()), Stop: r.GetStop(),
		GraceNs: r.GetGraceNs(), Caller: s.Actor, Id: string(cmp.Or(s.Request, id))}
	if err := cmp.Or(err, req.Check()); err != nil {
		return nil, warden.Wrap(t.op, err)
	}
	err = t.admit(ctx, t.checkSignal,
		&api.AuditField{Name: "signal", Values: []string{cmp.Or(req.Signal, "stop signal")}},
		&api.AuditField{Name: "stop", Values: []string{strconv.FormatBool(req.Stop)}})
	if err == nil {
		req.Reference = t.reference
		err = t.reach(ctx, t.checkSignal, func() error { return s.Signal(ctx, t.node.GetId(), req) }, "see `wardenctl node ls`")
	}
	if err != nil {
		return nil, warden.Wrap(t.op, err)
	}
	return &api.SignalReply{}, nil
}

// checkSignal finds the task, and returns why the caller cannot send it a signal according to v. A
// zone that forbids exec allows signals, because an update of the service sends them too.
func (t *target) checkSignal(v *store.View) error {
	if t.call.Signal == nil {
		return core.ErrNoRelay
	}
	if err := t.find(v); err != nil {
		return err
	}
	if err := t.call.AuthoriseExec(v, t.task); err != nil {
		return err
	}
	return t.checkAlive("signals for tasks")
}

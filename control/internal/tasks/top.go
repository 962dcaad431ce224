package tasks

import (
	"context"

	"warden/api"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
)

// Top relays the list of a task's processes. Command lines may hold passwords, so the call needs
// the right to read, and is recorded. It runs nothing in the task, so the zone may forbid exec.
func Top(s *core.Call, from core.ExecStream, asked *api.ExecStart) error {
	e := newExecution(s, &api.ExecStart{Reference: asked.GetReference()}, "listing processes", "listing the processes of")
	e.start.Top = true
	leave, full := joinReaders(s)
	defer leave()
	return e.relay(from, "try again", func(ctx context.Context) error {
		if full != nil {
			return full
		}
		if err := e.admit(ctx, e.checkTop); err != nil {
			return err
		}
		return e.offer(ctx, e.checkTop, "see `wardenctl node ls`")
	})
}

// checkTop finds the task, and returns why the caller cannot list its processes according to v.
func (e *execution) checkTop(v *store.View) error {
	if e.call.OpenExec == nil {
		return core.ErrNoRelay
	}
	if err := e.locate(v); err != nil {
		return err
	}
	if err := e.call.Require(policy.Read, e.task.GetSpec().GetZone()); err != nil {
		return err
	}
	// The arguments of a protected service may hold secrets that only admins know.
	if e.isProtected(v) {
		if err := e.call.AuthoriseExec(v, e.task); err != nil {
			return err
		}
	}
	return e.checkAlive("top")
}

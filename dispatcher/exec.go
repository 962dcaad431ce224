package dispatcher

import (
	"context"
	"time"

	"warden"
	"warden/api"
)

const (
	execPatience = 10 * time.Second      // for each of the two waits of OpenExec
	execPeriod   = 20 * time.Millisecond // polling interval while the node lacks its assignment
)

// OpenExec offers a command to the node, and returns the call once the node has accepted the
// command. The call ends with ctx or with the session. The caller has checked the request and that
// the task belongs to the node, and must close the call.
//
// Errors: CodeUnavailable if the node has no session with this manager; CodeWrongZone if the node's
// zone forbids exec; CodeLimited; CodeTimeout; or an error of the node.
func (d *Dispatcher) OpenExec(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
	d.mu.Lock()
	s := d.sessions[nodeID]
	d.mu.Unlock()
	if s == nil || s.peer.RenewOnly {
		return nil, warden.Errorf(warden.CodeUnavailable, "", "the node has no session with a manager")
	}
	if s.execs.Add(1) > api.ExecsPerNode {
		s.execs.Add(-1)
		return nil, warden.Hint(warden.Errorf(warden.CodeLimited, "", "%d commands are running on the node already; that is the limit", api.ExecsPerNode), "end one of these commands")
	}
	ctx, cancel := context.WithCancelCause(s.link.with(ctx))
	unbind := context.AfterFunc(s.ctx, func() { cancel(warden.Errorf(warden.CodeUnavailable, "", "the node's session has ended")) })
	release := func() {
		unbind()
		cancel(nil)
		s.execs.Add(-1)
	}
	var call *api.ExecCall
	err := s.awaitExec(ctx)
	if err == nil {
		call, err = api.OpenExec(ctx, s.client.Exec, start, execPatience)
	}
	if err != nil {
		release()
		return nil, api.FromError(err)
	}
	go func() { // ends with the call
		<-call.Done()
		release()
	}()
	return call, nil
}

// awaitExec waits until this manager may send to nodes, and the node knows its tasks and that its
// zone allows exec. The node would otherwise refuse a command that follows right after the zone has
// allowed it.
func (s *session) awaitExec(ctx context.Context) error {
	for begun := time.Now(); ; {
		if err := s.d.cfg.Store.View().Zone(s.peer.Zone).GetTaskPolicy().CheckExec(s.peer.Zone); err != nil {
			return err
		}
		switch {
		case s.mayExec.Load() && s.d.cfg.MayPush():
			return nil
		case time.Since(begun) > execPatience:
			return warden.Errorf(warden.CodeUnavailable, "", "the node's manager could not bring the node up to date")
		case !warden.Sleep(ctx, execPeriod):
			return context.Cause(ctx)
		}
	}
}

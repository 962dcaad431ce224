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

// OpenExec offers the node a command or a request to attach, and returns the call once the node has
// accepted it. The call ends with ctx or with the session. The caller has checked the request and
// that the task belongs to the node, and must close the call.
//
// Errors: CodeUnavailable if the node has no session with this manager; CodeWrongZone if the node's
// zone forbids exec; CodeLimited; CodeTimeout; CodeUnsupported; or an error of the node.
func (d *Dispatcher) OpenExec(ctx context.Context, nodeID string, start *api.ExecStart) (*api.ExecCall, error) {
	s, err := d.serving(nodeID)
	if err != nil {
		return nil, err
	}
	count := &s.execs
	if !start.Runs() {
		count = &s.attaches
	}
	if err := start.CheckCount(int(count.Add(1))); err != nil {
		count.Add(-1)
		return nil, err
	}
	ctx, unbind := s.bind(ctx)
	release := func() {
		unbind()
		count.Add(-1)
	}
	var call *api.ExecCall
	err = s.awaitExec(ctx, start.Acts())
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

// Signal has the node send a signal to a task's program. The caller has checked the request and
// that the task belongs to the node. The errors are those of OpenExec.
func (d *Dispatcher) Signal(ctx context.Context, nodeID string, req *api.SignalRequest) error {
	s, err := d.serving(nodeID)
	if err != nil {
		return err
	}
	ctx, unbind := s.bind(ctx)
	defer unbind()
	if err := s.awaitExec(ctx, false); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, execPatience)
	defer cancel()
	_, err = s.client.Signal(limited, req, recvMax(ackMessageMax))
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return api.FromError(err)
}

// serving returns the session over which the node gets its tasks, or CodeUnavailable.
func (d *Dispatcher) serving(nodeID string) (*session, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.sessions[nodeID]; s != nil && !s.peer.RenewOnly {
		return s, nil
	}
	return nil, warden.Errorf(warden.CodeUnavailable, "", "the node has no session with a manager")
}

// bind returns a context for a call to the node. The context ends with ctx or with the session.
// On a dead connection, the call would otherwise block until the caller gives up.
func (s *session) bind(ctx context.Context) (bound context.Context, unbind func()) {
	bound, cancel := context.WithCancelCause(s.link.with(ctx))
	stop := context.AfterFunc(s.ctx, func() { cancel(warden.Errorf(warden.CodeUnavailable, "", "the node's session has ended")) })
	return bound, func() {
		stop()
		cancel(nil)
	}
}

// awaitExec waits until this manager may send to nodes. If the caller acts inside the task,
// awaitExec also waits until the node knows its tasks and that its zone allows exec. The node would
// otherwise refuse a command that follows right after the zone has allowed it.
func (s *session) awaitExec(ctx context.Context, acts bool) error {
	// During a hold, a node does not get its zone's policy, and refuses every request without it.
	if s.d.cfg.Store.View().Held() {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the cluster is held after a restore, so nodes refuse this request"),
			"an admin can end the hold with `wardenctl swarm resume`")
	}
	for begun := time.Now(); ; {
		if err := s.d.cfg.Store.View().Zone(s.peer.Zone).GetTaskPolicy().CheckExec(s.peer.Zone); err != nil && acts {
			return err
		}
		switch {
		case (s.mayExec.Load() || !acts) && s.d.cfg.MayPush():
			return nil
		case time.Since(begun) > execPatience:
			return warden.Errorf(warden.CodeUnavailable, "", "the node's manager could not bring the node up to date")
		case !warden.Sleep(ctx, execPeriod):
			return context.Cause(ctx)
		}
	}
}

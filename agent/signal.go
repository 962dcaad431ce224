package agent

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/taskspec"
)

const (
	signalsKept = 64 // requests of one task that are remembered, so that a repeated one is ignored
	// signalBlameFor is how long after a signal the end of a program counts as its effect.
	signalBlameFor = 10 * time.Second
)

// signals is what operators have sent to a task's program.
type signals struct {
	sent []signalKey // oldest first
	at   time.Time   // of the newest
	// cutOff is true if the node has killed the program because its input broke off.
	cutOff bool
}

// signalKey identifies a request. The signal is part of it, because a client may use one request ID
// for all steps of what it does.
type signalKey struct {
	id, name string
	stop     bool
}

// Signal sends a signal to a task's program. With req.Stop, it also kills the task after the grace
// period. It does not wait for any effect, and ignores a request that it has already carried out.
// If the request names another signal than the task's stop signal, a restart of the daemon during
// the grace period cancels the kill.
func (s *session) Signal(ctx context.Context, req *api.SignalRequest) (*api.SignalReply, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}
	a, key := s.a, signalKey{warden.Clip(req.GetId()), req.GetSignal(), req.GetStop()}
	a.mu.Lock()
	t := a.tasks[req.GetReference()]
	released := t != nil && t.released
	a.mu.Unlock()
	if released { // A client may answer the program's output before the start has returned.
		if err := executor.Await(ctx, t.begun); err != nil {
			return nil, err
		}
	}

	a.mu.Lock()
	if t != nil && key.id != "" && slices.Contains(t.signals.sent, key) {
		a.mu.Unlock()
		return &api.SignalReply{}, nil
	}
	if err := cmp.Or(s.checkCaller(req.GetCaller()), t.checkRunning()); err != nil {
		a.mu.Unlock()
		return nil, err
	}
	// The signal is noted first, because the task may end before the executor returns.
	t.signals.sent, t.signals.at = append(t.signals.sent[max(0, len(t.signals.sent)+1-signalsKept):], key), time.Now()
	life, grace, ownSignal := a.life, t.grace, t.record.GetSpec().GetContainer().GetStopSignal()
	a.mu.Unlock()

	if req.GetGraceNs() >= 0 {
		grace = time.Duration(req.GetGraceNs())
	}
	if key.stop && (key.name == "" || key.name == ownSignal) {
		a.lives.Go(func() { // ends with the task or with life
			t.insist(life, "stopping task", func() error { return t.exec.Stop(life, grace) })
		})
	} else if err := t.signal(ctx, key.name); err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		t.signals.sent = slices.DeleteFunc(t.signals.sent, func(k signalKey) bool { return k == key })
		return nil, err
	} else if key.stop {
		a.lives.Go(func() { t.killAfter(life, grace) }) // ends with the task or with life
	}
	who := req.GetCaller()
	a.cfg.Logger.Info("sent signal to task", "task_id", t.id, "signal", key.name, "stop", key.stop, "subject", warden.Clip(who.GetKind()+":"+who.GetName()), "manager_id", s.manager)
	return &api.SignalReply{}, nil
}

func (t *task) signal(ctx context.Context, name string) error {
	signaller, able := t.exec.(executor.Signaller)
	if !able {
		return warden.Errorf(warden.CodeUnsupported, "", "the node's executor cannot send signals to tasks")
	}
	return signaller.Signal(ctx, name)
}

// kill sends SIGKILL. It returns nil if the task has ended already.
func (t *task) kill(ctx context.Context) error {
	if err := t.signal(ctx, "SIGKILL"); warden.CodeOf(err) != warden.CodeConflict {
		return err
	}
	return nil
}

// killAfter kills the task unless its program ends within the grace period.
func (t *task) killAfter(ctx context.Context, grace time.Duration) {
	select {
	case <-time.After(grace):
		t.insist(ctx, "killing task", func() error { return t.kill(ctx) })
	case <-t.exited:
	case <-ctx.Done():
	}
}

// afterSignal returns the words that end the description of an exit if an operator or a lost client
// has caused the exit, or "". They name nobody, because every viewer of the zone reads them.
func (t *task) afterSignal(exit executor.Exit) string {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	sent := t.signals.sent
	switch {
	case t.signals.cutOff && exit.Code != 0:
		return ", because the connection that carried its input broke"
	case len(sent) == 0:
		return ""
	case slices.ContainsFunc(sent, func(k signalKey) bool { return k.stop }):
		return ", after an operator stopped the task"
	}
	last := sent[len(sent)-1].name
	if exit.Code != 128+taskspec.SignalNumber(last) && cmp.Or(exit.At, time.Now()).Sub(t.signals.at) > signalBlameFor {
		return ""
	}
	return ", after an operator sent " + last
}

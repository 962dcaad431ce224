package tasks

import (
	"cmp"
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/store"
)

const (
	// reachFor is how long a call waits for a node that is between two sessions.
	reachFor   = 5 * time.Second
	reachPause = 250 * time.Millisecond

	hintTasks = "`wardenctl service ps SERVICE` lists the tasks, and `wardenctl service exec` chooses a running one"
)

// target is the task that an execution or a call of SignalTask is about.
type target struct {
	call      *core.Call
	reference string    // the task's full ID once the task is found
	task      *api.Task // nil until the task is found
	node      *api.Node // nil while the task has no node
	doing     string    // for errors; "task NAME" completes it
	op        string    // for errors; names the task and its node once they are known
}

// find looks the task up in v.
func (t *target) find(v *store.View) error {
	id, err := v.Resolve(api.Kind_KIND_TASK, t.reference)
	if err != nil {
		if t.task != nil {
			return warden.Errorf(warden.CodeConflict, "", "the task was removed")
		}
		return warden.Hint(err, cmp.Or(warden.HintOf(err), hintTasks))
	}
	t.reference, t.task = id, v.Task(id)
	t.node = v.Node(t.task.GetNodeId())
	if t.op = t.doing + " task " + t.task.Name(); t.node != nil {
		t.op += " on node " + cmp.Or(t.node.GetHostname(), t.node.GetId())
	}
	return nil
}

// errNoNode is the answer for a task that is not placed.
var errNoNode = warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task has no node"), hintTasks)

// checkAlive returns an error if the task has ended, if it has no node, or if its node waits for
// an upgrade. feature names the request in the refusal for a guarded zone.
func (t *target) checkAlive(feature string) error {
	if err := guarded.NotInGuarded(t.call.Seen(), "its nodes refuse "+feature, t.task.GetSpec().GetZone()); err != nil {
		return warden.Hint(err, "let a signer run the command as a job, or log in to the node")
	}
	switch state := t.task.GetStatus().GetState(); {
	case state.Ended() && t.task.Reason() != "":
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task has ended: its state is %s: %s", state.Word(), t.task.Reason()),
			hintTasks)
	case state.Ended():
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the task has ended: its state is %s", state.Word()), hintTasks)
	case t.node == nil:
		return errNoNode
	}
	return core.CheckUpgraded(t.node)
}

// admit checks the request against the newest state, and records it in the audit log. The record
// names the task and its service, and the task has the details as fields.
func (t *target) admit(ctx context.Context, check func(*store.View) error, details ...*api.AuditField) error {
	s := t.call
	// An old replica may not know that the zone has forbidden exec.
	if err := s.CatchUp(ctx); err != nil {
		return err
	}
	if err := check(s.Seen()); err != nil {
		return err
	}
	if t.node != nil {
		details = append([]*api.AuditField{{Name: "node", Values: []string{t.node.GetId()}}}, details...)
	}
	zones := []string{t.task.GetSpec().GetZone()}
	return s.NoteRead(ctx, s.Rule.Action,
		&api.AuditObject{Kind: api.Kind_KIND_SERVICE, Id: t.task.GetServiceId(), Name: t.task.GetServiceName(), Zones: zones},
		&api.AuditObject{Kind: api.Kind_KIND_TASK, Id: t.task.GetId(), Name: t.task.Name(), Zones: zones, Fields: details})
}

// reach checks the request again and calls ask, which contacts the task's node. While the node is
// unavailable, reach repeats both for reachFor, and then returns the error with the hint.
func (t *target) reach(ctx context.Context, check func(*store.View) error, ask func() error, hint string) error {
	for stop := time.Now().Add(reachFor); ; {
		if err := check(t.call.Seen()); err != nil {
			return err
		}
		err := ask()
		if warden.CodeOf(err) != warden.CodeUnavailable {
			return err
		}
		if time.Now().After(stop) || !warden.Sleep(ctx, reachPause) {
			return warden.Hint(err, hint)
		}
	}
}

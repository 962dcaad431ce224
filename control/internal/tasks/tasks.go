// Package tasks handles the calls that reach a task on its node: logs, commands, attaching and
// signals. It also removes ended tasks.
package tasks

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
)

// RemoveTask removes the record of an ended task. It refuses the task from which a slot takes its
// state, because the orchestrator would fill the slot at once. Errors: CodeNotFound; CodeInUse.
func RemoveTask(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "removing task " + warden.Clip(r.GetReference())
	return s.RemoveFound(ctx, api.Kind_KIND_TASK, r.GetReference(), func(v *store.View) (string, error) {
		id, err := v.Resolve(api.Kind_KIND_TASK, r.GetReference())
		if err != nil {
			return "", err
		}
		t := v.Task(id)
		if err := s.Require(policy.Deploy, t.GetSpec().GetZone()); err != nil {
			return "", warden.Wrap(op, err)
		}
		// The service may have moved to a zone that the caller does not see.
		return id, warden.Wrap(op, mayRemoveTask(v.Whole().Service(t.ServiceId), t, v.Whole().TasksBySlot(t.ServiceId, t.Slot)))
	})
}

// mayRemoveTask returns why the record of t must stay, or nil. slot holds the tasks of t's slot,
// and service is nil if it was removed. Pure.
func mayRemoveTask(service *api.Service, t *api.Task, slot []*api.Task) error {
	refuse := func(why, hint string) error { return warden.Hint(warden.Errorf(warden.CodeInUse, "", "%s", why), hint) }
	name := t.GetServiceName()
	succeeded := slices.ContainsFunc(slot, func(o *api.Task) bool { return o.GetNodeId() != "" && api.CompareTasks(o, t) < 0 })
	switch {
	case !t.GetStatus().GetState().Ended():
		return refuse("the task has not ended", "stop the task first, or scale service "+name+" down")
	case service == nil:
	case service.GetSpec().GetRun() != nil && !succeeded:
		return refuse("the task holds the exit code and the log of container "+name, "delete the container and its logs with `docker rm "+name+"`")
	case !t.Past():
		return refuse("the task is the last of its slot, and service "+name+" would start the slot's work again without it",
			"scale the service down, or delete it and its logs with `wardenctl service rm "+name+"`")
	case t.GetSpec().KeepsVolumes() && !succeeded:
		return refuse("the next task of the slot finds its volumes through this task", "remove the task once its successor has a node")
	}
	return nil
}

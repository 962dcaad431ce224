package services

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/store"
)

// retryTasks handles an UpdateService that ends the restart delays of a service's failing tasks. It
// changes nothing if no task is failing. It needs no signature in a guarded zone, because it
// changes no spec.
func retryTasks(ctx context.Context, s *core.Call, r *api.UpdateServiceRequest) (*api.ChangeReply, error) {
	op := "retrying the tasks of service " + warden.Clip(r.Reference)
	if r.Spec != nil || r.Version != 0 || r.Answer != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "a retry takes no spec, no version and no answer")
	}
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c, now, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		c.Ops, c.Audited = []*api.Operation{{Of: &api.Operation_RetryTasks{RetryTasks: &api.RetryTasks{ServiceId: c.ID}}}}, "retry tasks"
		if !slices.ContainsFunc(v.PresentByService(c.ID), isFailing) {
			c.Already = now.Meta
		}
		return c, nil
	})
}

// isFailing reports whether the task replaces a failed one, and has not yet run long enough to
// reset the count of failures.
func isFailing(t *api.Task) bool {
	state := t.GetStatus().GetState()
	hasRecovered := state == api.TaskState_TASK_RUNNING && time.Since(time.Unix(0, t.RunningNs)) > warden.RestartDelayMax
	return t.Restarts > 0 && !hasRecovered && state != api.TaskState_TASK_COMPLETE
}

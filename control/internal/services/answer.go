package services

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/authority"
	"warden/control/internal/core"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// answerExposure handles an UpdateService that asks to restart the tasks which may trust a stolen
// workload CA, or vouches for them. It needs no signature in a guarded zone, because it changes no
// spec.
func answerExposure(ctx context.Context, s *core.Call, r *api.UpdateServiceRequest) (*api.ChangeReply, error) {
	op := "answering the theft of a workload CA for service " + warden.Clip(r.Reference)
	if r.Spec != nil || r.Version != 0 {
		return nil, warden.Errorf(warden.CodeInvalid, op, "an answer takes no spec and no version")
	}
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c, now, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		answer := &api.AnswerExposure{ServiceId: c.ID, RestartBefore: r.Answer.RestartBefore, VouchedBefore: r.Answer.VouchedBefore}
		c.Ops, c.Audited = []*api.Operation{{Of: &api.Operation_AnswerExposure{AnswerExposure: answer}}}, firstfiles.AuditAction(answer)
		w := v.Cluster().GetWorkloadCa()
		// Tasks that an operator has vouched for count as exposed here, because a restart takes
		// that word back.
		isExposed := slices.ContainsFunc(v.PresentByService(c.ID), func(t *api.Task) bool { return firstfiles.Exposed(w, nil, t) })
		switch {
		case !isExposed && firstfiles.StillInBundle(w):
			return c, firstfiles.TooEarly(op)
		case !isExposed:
			c.Already, c.Warnings = now.Meta, []string{"service " + c.Name + " has no task that may trust a stolen CA"}
		case answer.RestartBefore > 0 && !firstfiles.Restartable(now):
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "Warden does not restart jobs and containers"),
				authority.HowToReplace(now))
		case firstfiles.StillInBundle(w):
			c.Warnings = []string{"another stolen CA is still in the bundle, so service " + c.Name + " is listed again when the rotation ends"}
		}
		return c, nil
	})
}

package state

import (
	"warden"
	"warden/api"
)

// This file maintains Service.deploy. A mark with the effect "updated" promises that
// a rollback to Service.previous undoes the deploy. Each change of Service.previous therefore
// changes the effect.

// ruleDeploy gives the service the mark that the command proposes, or else keeps the old mark. It
// runs after ruleUpdate. old is nil for a new service.
func ruleDeploy(x *tx, old, next *api.Service) error {
	if x.version() < warden.DeployMarksVersion {
		return nil
	}
	// Only the store sets the index, so a mark without one is new. Any other mark came along when
	// the proposer copied the stored service.
	if proposed := next.GetDeploy(); proposed != nil && proposed.GetIndex() == 0 {
		return setMark(x, old, next, proposed)
	}
	next.Deploy = old.GetDeploy()
	overtakeDeploy(old, next)
	return nil
}

// markDeploy applies the operation. It ignores a service that is gone.
func markDeploy(x *tx, m *api.MarkDeploy) error {
	if x.version() < warden.DeployMarksVersion {
		return errUnknownOperation
	}
	old := x.service(m.GetServiceId())
	if old == nil {
		return nil
	}
	next := api.Shallow(old)
	if err := setMark(x, old, next, m.GetMark()); err != nil {
		return err
	}
	x.mark(api.Kind_KIND_SERVICE, next)
	return nil
}

func setMark(x *tx, old, next *api.Service, proposed *api.DeployMark) error {
	if err := checkID("the deploy's ID", proposed.GetId()); err != nil {
		return err
	}
	effect := deployEffect(old, next, proposed.GetEffect())
	next.Deploy = &api.DeployMark{Id: proposed.GetId(), Services: proposed.GetServices(), Effect: effect, Index: x.index}
	return nil
}

// deployEffect returns what a deploy does by changing a service from old to next. stated is the
// effect that the client has named.
func deployEffect(old, next *api.Service, stated api.DeployEffect) api.DeployEffect {
	was, now := old.GetUpdateStatus(), next.GetUpdateStatus()
	changesTasks := old.GetSpecVersion() != next.GetSpecVersion()
	releaseWasPaused := was.GetState() == api.UpdateState_UPDATE_PAUSED && !was.GetRenews() && !was.GetRebalances()
	resumes := releaseWasPaused && !now.GetState().Paused()
	rotated := stated == api.DeployEffect_DEPLOY_EFFECT_UPDATED
	switch {
	case old == nil:
		return api.DeployEffect_DEPLOY_EFFECT_CREATED
	case changesTasks, resumes:
		return api.DeployEffect_DEPLOY_EFFECT_UPDATED
	case rotated && now.GetState().RollsBack(): // The rotation has failed before the mark arrived.
		return api.DeployEffect_DEPLOY_EFFECT_ROLLED_BACK
	case rotated, stated == api.DeployEffect_DEPLOY_EFFECT_UNCHANGED:
		return stated
	}
	return api.DeployEffect_DEPLOY_EFFECT_UNSPECIFIED
}

// overtakeDeploy sets the effect "overtaken" if a change outside a deploy has replaced the previous
// spec.
func overtakeDeploy(old, next *api.Service) {
	if old.GetDeploy().GetEffect() == api.DeployEffect_DEPLOY_EFFECT_UPDATED && next.GetPrevious() != old.GetPrevious() {
		next.Deploy = withEffect(old.GetDeploy(), api.DeployEffect_DEPLOY_EFFECT_OVERTAKEN)
	}
}

// undoDeploy updates the mark for the rollback from old to done. A second rollback undoes the
// first, so the service does not count as rolled back afterwards.
func undoDeploy(old, done *api.Service) {
	switch old.GetDeploy().GetEffect() {
	case api.DeployEffect_DEPLOY_EFFECT_UPDATED:
		done.Deploy = withEffect(old.GetDeploy(), api.DeployEffect_DEPLOY_EFFECT_ROLLED_BACK)
	case api.DeployEffect_DEPLOY_EFFECT_ROLLED_BACK:
		done.Deploy = withEffect(old.GetDeploy(), api.DeployEffect_DEPLOY_EFFECT_OVERTAKEN)
	}
}

func withEffect(mark *api.DeployMark, effect api.DeployEffect) *api.DeployMark {
	mark = api.Shallow(mark)
	mark.Effect = effect
	return mark
}

package services

import (
	"context"

	"warden"
	"warden/api"
	"warden/control/internal/access"
	"warden/control/internal/cluster"
	"warden/control/internal/core"
	"warden/control/internal/zones"
)

// tryAsAdmin makes the call of a step that changes the cluster's settings, a zone, an issuer or an
// operator. A deployer may call CheckPlan, so the step's own call is authorised first.
func tryAsAdmin(ctx context.Context, s *core.Call, step *api.PlanStep) (*api.ChangeReply, error) {
	const op = "checking the plan"
	if method, request := callOf(step); request != nil {
		if err := s.PermitInTrial(method, request); err != nil {
			return nil, err
		}
	}
	switch {
	case step.GetUpdateCluster().GetReleaseBrake():
		return nil, warden.Errorf(warden.CodeInvalid, op, "a plan cannot release the brake")
	case step.GetUpdateCluster() != nil:
		return cluster.UpdateCluster(ctx, s, step.GetUpdateCluster())
	case step.GetCreateZone() != nil:
		return zones.CreateZone(ctx, s, step.GetCreateZone())
	case step.GetUpdateZone() != nil:
		return zones.UpdateZone(ctx, s, step.GetUpdateZone())
	case step.GetRemoveZone() != nil:
		return zones.RemoveZone(ctx, s, step.GetRemoveZone())
	case step.GetAddIssuer() != nil:
		return cluster.AddIssuer(ctx, s, step.GetAddIssuer())
	case step.GetRemoveIssuer() != nil:
		return cluster.RemoveIssuer(ctx, s, step.GetRemoveIssuer())
	case step.GetCreateOperator() != nil:
		return access.CreateOperator(ctx, s, step.GetCreateOperator())
	case step.GetUpdateOperator() != nil:
		return access.UpdateOperator(ctx, s, step.GetUpdateOperator())
	case step.GetRemoveOperator() != nil:
		return access.RemoveOperator(ctx, s, step.GetRemoveOperator())
	}
	return nil, warden.Errorf(warden.CodeUnsupported, op, "this manager does not know the step")
}

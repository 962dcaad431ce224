package services

import (
	"context"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/store"
)

// proposedMark returns the mark of a request in the form that a command proposes. It returns nil if
// there is no mark.
func proposedMark(asked *api.DeployMark) *api.DeployMark {
	if asked == nil {
		return nil
	}
	return &api.DeployMark{Id: asked.Id, Services: asked.Services, Effect: asked.Effect}
}

// markDeploy records a deploy on a service whose spec the deploy does not write.
func markDeploy(ctx context.Context, s *core.Call, r *api.UpdateServiceRequest) (*api.ChangeReply, error) {
	op := "recording the deploy of service " + warden.Clip(r.Reference)
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c, _, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		mark := proposedMark(r.Deploy)
		c.Ops = []*api.Operation{{Of: &api.Operation_MarkDeploy{MarkDeploy: &api.MarkDeploy{ServiceId: c.ID, Mark: mark}}}}
		return c, nil
	})
}

package control

import (
	"context"

	"warden"
	"warden/api"
)

func (s *call) updateSecret(ctx context.Context, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return s.updateFile(ctx, api.Kind_KIND_SECRET, r)
}

func (s *call) updateConfig(ctx context.Context, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return s.updateFile(ctx, api.Kind_KIND_CONFIG, r)
}

func (s *call) updateFile(ctx context.Context, kind api.Kind, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return nil, warden.Errorf(warden.CodeUnsupported, "updating", "this manager cannot update secrets and configs")
}

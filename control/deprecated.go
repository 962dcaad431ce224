package control

import (
	"context"

	"google.golang.org/grpc"

	"warden/api"
	"warden/control/internal/core"
)

type actorKey struct{}

// WithActor returns a context that names the authenticated caller for the deprecated methods of
// Server. Those methods deny every call whose context names no caller.
//
// Deprecated: use Server.As.
func WithActor(ctx context.Context, a *api.Actor) context.Context {
	return context.WithValue(ctx, actorKey{}, a)
}

// actorOf returns the caller that WithActor has put into ctx, or nil.
func actorOf(ctx context.Context) *api.Actor {
	a, _ := ctx.Value(actorKey{}).(*api.Actor)
	return a
}

// Intercept is a grpc.UnaryServerInterceptor. It calls handler only if the policy allows the call
// for the actor of ctx, and it wipes a secret's value in req.
//
// Deprecated: use Server.As, which needs no interceptor.
func (s *Server) Intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	defer core.Wipe(req)
	if err := s.core.As(actorOf(ctx)).Check(info.FullMethod, req); err != nil {
		return nil, api.Error(err)
	}
	return handler(ctx, req)
}

// CreateSecret makes the call for the actor of ctx.
//
// Deprecated: use As(actor).CreateSecret.
func (s *Server) CreateSecret(ctx context.Context, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).CreateSecret(ctx, r)
}

// CreateService makes the call for the actor of ctx.
//
// Deprecated: use As(actor).CreateService.
func (s *Server) CreateService(ctx context.Context, r *api.CreateServiceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).CreateService(ctx, r)
}

// CreateToken makes the call for the actor of ctx.
//
// Deprecated: use As(actor).CreateToken.
func (s *Server) CreateToken(ctx context.Context, r *api.CreateTokenRequest) (*api.CreateTokenReply, error) {
	return s.As(actorOf(ctx)).CreateToken(ctx, r)
}

// CreateZone makes the call for the actor of ctx.
//
// Deprecated: use As(actor).CreateZone.
func (s *Server) CreateZone(ctx context.Context, r *api.CreateZoneRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).CreateZone(ctx, r)
}

// Events makes the call for the actor of the stream's context.
//
// Deprecated: use As(actor).Events.
func (s *Server) Events(r *api.EventsRequest, stream grpc.ServerStreamingServer[api.Event]) error {
	return s.As(actorOf(stream.Context())).Events(r, stream)
}

// List makes the call for the actor of ctx.
//
// Deprecated: use As(actor).List.
func (s *Server) List(ctx context.Context, r *api.ListRequest) (*api.ListReply, error) {
	return s.As(actorOf(ctx)).List(ctx, r)
}

// Logs makes the call for the actor of the stream's context.
//
// Deprecated: use As(actor).Logs.
func (s *Server) Logs(r *api.ControlLogsRequest, stream grpc.ServerStreamingServer[api.LogChunk]) error {
	return s.As(actorOf(stream.Context())).Logs(r, stream)
}

// RemoveNode makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RemoveNode.
func (s *Server) RemoveNode(ctx context.Context, r *api.RemoveNodeRequest) (*api.RemoveNodeReply, error) {
	return s.As(actorOf(ctx)).RemoveNode(ctx, r)
}

// RemoveSecret makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RemoveSecret.
func (s *Server) RemoveSecret(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RemoveSecret(ctx, r)
}

// RemoveService makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RemoveService.
func (s *Server) RemoveService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RemoveService(ctx, r)
}

// RemoveZone makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RemoveZone.
func (s *Server) RemoveZone(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RemoveZone(ctx, r)
}

// RevokeToken makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RevokeToken.
func (s *Server) RevokeToken(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RevokeToken(ctx, r)
}

// RotateDEK makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RotateDEK.
func (s *Server) RotateDEK(ctx context.Context, r *api.RotateDEKRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RotateDEK(ctx, r)
}

// RotateIssuing makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RotateIssuing.
func (s *Server) RotateIssuing(ctx context.Context, r *api.RotateIssuingRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RotateIssuing(ctx, r)
}

// RotateSecret makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RotateSecret.
func (s *Server) RotateSecret(ctx context.Context, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	return s.As(actorOf(ctx)).RotateSecret(ctx, r)
}

// RotateUnlockKey makes the call for the actor of ctx.
//
// Deprecated: use As(actor).RotateUnlockKey.
func (s *Server) RotateUnlockKey(ctx context.Context, r *api.RotateUnlockKeyRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).RotateUnlockKey(ctx, r)
}

// ScaleService makes the call for the actor of ctx.
//
// Deprecated: use As(actor).ScaleService.
func (s *Server) ScaleService(ctx context.Context, r *api.ScaleServiceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).ScaleService(ctx, r)
}

// Status makes the call for the actor of ctx.
//
// Deprecated: use As(actor).Status.
func (s *Server) Status(ctx context.Context, r *api.StatusRequest) (*api.StatusReply, error) {
	return s.As(actorOf(ctx)).Status(ctx, r)
}

// UpdateCluster makes the call for the actor of ctx.
//
// Deprecated: use As(actor).UpdateCluster.
func (s *Server) UpdateCluster(ctx context.Context, r *api.UpdateClusterRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).UpdateCluster(ctx, r)
}

// UpdateNode makes the call for the actor of ctx.
//
// Deprecated: use As(actor).UpdateNode.
func (s *Server) UpdateNode(ctx context.Context, r *api.UpdateNodeRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).UpdateNode(ctx, r)
}

// UpdateService makes the call for the actor of ctx.
//
// Deprecated: use As(actor).UpdateService.
func (s *Server) UpdateService(ctx context.Context, r *api.UpdateServiceRequest) (*api.ChangeReply, error) {
	return s.As(actorOf(ctx)).UpdateService(ctx, r)
}

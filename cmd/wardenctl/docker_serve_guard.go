package main

import (
	"context"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// withoutSecrets sends no value of a secret to a manager. It refuses the values of all zones,
// because Docker's clients need not name a zone, and a manager could lie about the zone.
type withoutSecrets struct{ api.ControlClient }

func notForwarded(command string) error {
	return api.Error(warden.Hint(warden.Errorf(warden.CodeInvalid, "", "`wardenctl docker serve` has a folder of guarded zones, so it sends no secret to the managers in clear"),
		"use `wardenctl "+command+"` or `wardenctl stack deploy`"))
}

// CreateSecret implements api.ControlClient.
func (withoutSecrets) CreateSecret(context.Context, *api.CreateSecretRequest, ...grpc.CallOption) (*api.ChangeReply, error) {
	return nil, notForwarded("secret create --zone ZONE")
}

// UpdateSecret implements api.ControlClient.
func (w withoutSecrets) UpdateSecret(ctx context.Context, r *api.UpdateSecretRequest, opts ...grpc.CallOption) (*api.UpdateSecretReply, error) {
	if len(r.GetData()) > 0 {
		return nil, notForwarded("secret rotate")
	}
	return w.ControlClient.UpdateSecret(ctx, r, opts...)
}

// Package records reads the managers' records and builds ordinary calls, for packages signer and
// deploy. It verifies nothing: a record is only a manager's claim.
package records

import (
	"context"
	"io"

	"warden/api"
)

// Browse calls each for every record that matches the request.
func Browse(ctx context.Context, c api.ControlClient, r *api.BrowseRequest, each func(*api.Object)) error {
	stream, err := c.Browse(ctx, r)
	for err == nil {
		var reply *api.BrowseReply
		reply, err = stream.Recv()
		for _, line := range reply.GetLines() {
			each(line.GetObject())
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// Previous returns the spec to which the managers would roll a service back, with the versions that
// its tasks had. It returns nil if there is no such spec.
func Previous(s *api.Service) *api.ServiceSpec {
	spec := api.Clone(s.GetPrevious().GetSpec())
	for i, r := range spec.GetTask().Files() {
		if was := s.Previous.SecretVersions; i < len(was) && !r.InPlace() {
			r.Version = was[i]
		}
	}
	return spec
}

// TemplateDriver returns the driver of a listed version, or "" if the version is no template.
func TemplateDriver(v *api.ValueLine) string {
	if v.Templated {
		return "golang"
	}
	return ""
}

// Create returns the call that creates a secret or config with a listed version.
func Create(zone string, v *api.ValueLine, stored []byte) *api.CreateSecretRequest {
	return &api.CreateSecretRequest{Name: v.Name, Labels: v.Labels, Zones: []string{zone}, Data: stored, TemplateDriver: TemplateDriver(v), GuardedVersion: v.Version}
}

// Rotate returns the call that makes a listed version the current one.
func Rotate(v *api.ValueLine, stored []byte) *api.RotateSecretRequest {
	return &api.RotateSecretRequest{Reference: v.Name, Data: stored, GuardedVersion: v.Version}
}

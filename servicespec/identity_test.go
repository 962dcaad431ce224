package servicespec_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/servicespec"
)

func TestIdentityNeedsUpgradedManagers(t *testing.T) {
	spec := &api.ServiceSpec{Task: &api.TaskSpec{Image: "db", Identity: &api.TaskIdentity{}}}
	_, _, err := servicespec.Complete(t.Context(), spec, servicespec.Options{ApplyVersion: warden.IdentityVersion - 1})
	if warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("Complete() = %v, want CodeUnsupported", err)
	}
}

package state

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
)

// Managers of all versions must write the same record, so a record names a new part only from the
// part's apply version on.
func TestNewPartsWaitForTheirVersion(t *testing.T) {
	old := &api.Service{Spec: &api.ServiceSpec{Task: &api.TaskSpec{}}}
	next := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, DockerFields: map[string]string{"a": "b"}, Task: &api.TaskSpec{Container: &api.Container{NoNewPrivileges: true}}}}
	for version, want := range map[uint32][]string{warden.AuditVersion: {"replicas"}, warden.ApplyVersion: {"replicas", "docker_fields", "no_new_privileges"}} {
		if got := changedParts(old, next, version); !slices.Equal(got, want) {
			t.Errorf("the changed parts in apply version %d = %q, want %q", version, got, want)
		}
	}
}

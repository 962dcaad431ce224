package control_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

func TestTaskIdentitiesNeedTheirRules(t *testing.T) {
	w := newWorldOf(t, warden.IdentityVersion-1)
	names := []string{"db.example.org"}
	for method, r := range map[string]proto.Message{
		"CreateZone":    &api.CreateZoneRequest{Name: "edge", TaskPolicy: &api.TaskPolicy{IdentityDns: names}},
		"UpdateZone":    &api.UpdateZoneRequest{Reference: "default", IdentityDnsAdd: names},
		"CreateService": &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "db", Task: &api.TaskSpec{Image: "db", Identity: &api.TaskIdentity{}}}},
	} {
		_, err := call(t.Context(), w.Server, method, r)
		wantError(t, method, err, warden.CodeUnsupported, "identit")
	}
}

package control_test

import (
	"testing"

	"warden"
	"warden/api"
)

func TestHostNamesOfServicesAreReserved(t *testing.T) {
	const host = "api.shop.svc.warden.internal"
	w := newWorldOf(t, warden.ApplyVersion)
	if _, err := call(t.Context(), w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "front"}); err != nil {
		t.Fatal(err)
	}
	aliased := &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkName: "front", Aliases: []string{host}}}}
	for what, spec := range map[string]*api.ServiceSpec{
		"a service's name":   {Name: host, Task: &api.TaskSpec{Image: "db"}},
		"an alias":           {Name: "db", Task: &api.TaskSpec{Image: "db", Network: aliased}},
		"a further DNS name": {Name: "db", Task: &api.TaskSpec{Image: "db", Identity: &api.TaskIdentity{DnsNames: []string{host}}}},
	} {
		_, err := call(t.Context(), w.Server, "CreateService", &api.CreateServiceRequest{Spec: spec})
		wantError(t, what, err, warden.CodeInvalid, "reserved")
	}
}

package control_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// Names may have capitals. Two names must differ by more than case, and a reference in the wrong
// case gets an error with the right spelling.
func TestCapitals(t *testing.T) {
	w := newWorld(t)
	file := func(name string) proto.Message { return &api.CreateSecretRequest{Name: name, Data: []byte("x")} }
	for method, request := range map[string]func(name string) proto.Message{
		"CreateSecret": file, "CreateConfig": file,
		"CreateNetwork": func(name string) proto.Message { return &api.CreateNetworkRequest{Name: name} },
		"CreateService": func(name string) proto.Message {
			r := task(func(*api.TaskSpec) {})
			r.Spec.Name = name
			return r
		},
	} {
		do[*api.ChangeReply](t, w.Server, method, request("MyApp"))
		_, err := call(t.Context(), w.Server, method, request("myapp"))
		wantError(t, method+" of a second spelling", err, warden.CodeExists, "MyApp exists", "more than case")
	}

	_, err := call(t.Context(), w.Server, "RemoveService", &api.ReferenceRequest{Reference: "myapp"})
	wantError(t, "RemoveService with another spelling", err, warden.CodeNotFound, `there is "MyApp"`)

	do[*api.ChangeReply](t, w.Server, "CreateNetwork", &api.CreateNetworkRequest{Name: "back"})
	alias := task(func(s *api.TaskSpec) {
		s.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkName: "back", Aliases: []string{"Cache"}}}}
	})
	affinity := task(func(*api.TaskSpec) {})
	affinity.Spec.Name, affinity.Spec.Placement = "near", &api.Placement{Affinities: []string{"service == MyApp"}}
	for _, r := range []*api.CreateServiceRequest{alias, affinity} {
		do[*api.ChangeReply](t, w.Server, "CreateService", r)
	}
}

package control_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// A service can name the nodes of its tasks once all managers know which nodes understand that.
func TestHostGateway(t *testing.T) {
	named := task(func(s *api.TaskSpec) {
		s.Container = &api.Container{Hosts: []*api.HostEntry{{Name: "node", Address: taskspec.HostGateway}}}
	})
	do[*api.ChangeReply](t, newWorld(t).Server, "CreateService", named)
	_, err := call(t.Context(), newWorldOf(t, warden.GatewayVersion-1).Server, "CreateService", named)
	wantError(t, "host-gateway under older rules", err, warden.CodeUnsupported, "host-gateway", "wardenctl status")
}

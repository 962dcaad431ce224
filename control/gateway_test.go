package control_test

import (
	"testing"

	"warden/api"
	"warden/taskspec"
)

// A service can name the nodes of its tasks.
func TestHostGateway(t *testing.T) {
	named := task(func(s *api.TaskSpec) {
		s.Container = &api.Container{Hosts: []*api.HostEntry{{Name: "node", Address: taskspec.HostGateway}}}
	})
	do[*api.ChangeReply](t, newWorld(t).Server, "CreateService", named)
}

package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// A task that uses host-gateway waits until a node's release supports it.
func TestHostGatewayNeedsUpgradedNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.GatewayVersion - 1 })
	web := b.service("web", 1, func(s *api.Service) {
		s.Spec.Task.Container = &api.Container{Hosts: []*api.HostEntry{{Name: "node", Address: taskspec.HostGateway}}}
	})
	b.settle()
	if got, want := b.wanted(web)[0].Status.Message, "cannot resolve host-gateway"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.GatewayVersion })
	b.settle()
	b.want(web, "1:assigned@a")
}

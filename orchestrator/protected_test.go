package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
)

// A protected service waits for a node that knows its allowance. Neither the zone's ban on the host
// network nor the team's anti-affinity then keeps the service away.
func TestAProtectedServiceFindsItsNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.ProtectedVersion - 1 })
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Placement = &api.Placement{AntiAffinities: []string{"service==agent"}} })
	b.settle()
	b.want(web, "1:assigned@a")
	zone := api.Clone(b.s.View().Zone(warden.DefaultZone))
	zone.HostNetworkForbidden = true
	zone.TaskPolicy = &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "agent", HostNetwork: true}}}
	b.apply(store.Put(zone, zone.Meta.Version))
	agent := b.service("agent", 1, func(s *api.Service) { s.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST} })
	b.settle()
	if got, want := b.wanted(agent)[0].Status.Message, "allowance of a protected service: its warden is older"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.ProtectedVersion })
	b.settle()
	b.want(agent, "1:assigned@a")
}

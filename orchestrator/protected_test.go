package orchestrator_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/store"
)

// Neither the zone's ban on the host network nor the team's anti-affinity keeps a protected service
// away.
func TestAProtectedServiceFindsItsNode(t *testing.T) {
	b := newBed(t)
	b.node("a", b.token)
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Placement = &api.Placement{AntiAffinities: []string{"service==agent"}} })
	b.settle()
	b.want(web, "1:assigned@a")
	zone := api.Clone(b.s.View().Zone(warden.DefaultZone))
	zone.HostNetworkForbidden = true
	zone.TaskPolicy = &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "agent", HostNetwork: true}}}
	b.apply(store.Put(zone, zone.Meta.Version))
	agent := b.service("agent", 1, func(s *api.Service) { s.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST} })
	b.settle()
	b.want(agent, "1:assigned@a")
}

package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
)

func TestOlderNodeGetsNoNewTaskOfAZoneWithAnEgressList(t *testing.T) {
	b := newBed(t)
	older := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.EgressVersion - 1 })
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE} })
	b.settle()
	b.want(web, "1:assigned@a")
	zone := api.Clone(b.s.View().Zone("default"))
	zone.TaskPolicy = &api.TaskPolicy{EgressListed: true}
	b.apply(store.Put(zone, zone.Meta.Version))
	b.settle()
	b.stopAll(web)
	b.settle()
	if got := b.wanted(web); len(got) != 1 || got[0].NodeId != "" || !strings.Contains(got[0].Reason(), "egress list") {
		t.Fatalf("the tasks = %s, want one that waits because of the egress list", b.picture(web))
	}
	b.changeNode(older.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.EgressVersion })
	b.settle()
	if got := b.wanted(web); len(got) != 1 || got[0].NodeId != older.Id {
		t.Errorf("the tasks = %s, want one on the upgraded node", b.picture(web))
	}
}

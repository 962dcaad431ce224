package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

func TestLongRangeOfPortsNeedsUpgradedNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.HabitsVersion - 1 })
	b.apply(storetest.Connect(n, storetest.Hash()))
	web := b.service("web", 1, own, func(s *api.Service) {
		for i := range uint32(warden.FewPortsMax + 1) {
			s.Spec.Ports = append(s.Spec.Ports, storetest.Port(10000+i, 10000+i))
		}
	})
	b.settle()
	if got, want := b.wanted(web)[0].Status.Message, "its warden is older"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.HabitsVersion })
	b.settle()
	b.want(web, "1:assigned@a")
}

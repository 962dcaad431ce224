package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// An older node would let the task run the set-uid programs that its zone allows.
func TestNoNewPrivilegesNeedsUpgradedNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.NoNewPrivilegesVersion - 1 })
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Container = &api.Container{NoNewPrivileges: true} })
	b.settle()
	if got, want := b.wanted(web)[0].Status.Message, "cannot honour no-new-privileges"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.NoNewPrivilegesVersion })
	b.settle()
	b.want(web, "1:assigned@a")
}

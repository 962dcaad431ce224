package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// A service with capitals in its name waits until a node's release accepts the name.
func TestCapitalsNeedUpgradedNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.CapitalsVersion - 1 })
	web := b.service("Web", 1, func(*api.Service) {})
	b.settle()
	if got, want := b.wanted(web)[0].Status.Message, "cannot accept capitals"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.CapitalsVersion })
	b.settle()
	b.want(web, "1:assigned@a")
}

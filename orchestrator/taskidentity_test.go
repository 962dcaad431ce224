package orchestrator_test

import (
	"testing"

	"warden/api"
)

func TestIdentityWaitsForAFitNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.SecretMounts = "bind" })
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Identity = &api.TaskIdentity{} })
	b.settle()
	b.wantWaiting(web, "an identity or /run/next: its kernel")
	b.changeNode(n.Id, func(n *api.Node) { n.Description.SecretMounts = "detached" })
	b.settle()
	b.want(web, "1:assigned@a")
}

package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

func TestIdentityWaitsForAFitNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) {
		n.Description.ApplyVersion, n.Description.SecretMounts = warden.IdentityVersion-1, "bind"
	})
	web := b.service("web", 1, func(s *api.Service) { s.Spec.Task.Identity = &api.TaskIdentity{} })
	waits := func(want string) {
		t.Helper()
		b.settle()
		if got := b.wanted(web)[0].Status.Message; !strings.Contains(got, want) {
			t.Fatalf("the message of the task = %q, want one with %q", got, want)
		}
	}
	waits("an identity: its warden is older")
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.IdentityVersion })
	waits("an identity or /run/next: its kernel")
	b.changeNode(n.Id, func(n *api.Node) { n.Description.SecretMounts = "detached" })
	b.settle()
	b.want(web, "1:assigned@a")
}

func TestReloadsWaitForANewerNode(t *testing.T) {
	for name, change := range map[string]func(*api.TaskSpec){
		"command": func(s *api.TaskSpec) { s.ReloadCommand = []string{"CMD", "true"} },
		"self":    func(s *api.TaskSpec) { s.Identity = &api.TaskIdentity{OnChange: api.OnChange_ON_CHANGE_NONE} },
	} {
		b := newBed(t)
		n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.ReloadVersion - 1 })
		web := b.service("web", 1, func(s *api.Service) { change(s.Spec.Task) })
		b.settle()
		if got := b.wanted(web)[0].Status.Message; !strings.Contains(got, "--reload-cmd") {
			t.Errorf("%s: the message of the task = %q, want one that names the setting", name, got)
		}
		b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.ReloadVersion })
		b.settle()
		b.want(web, "1:assigned@a")
	}
}

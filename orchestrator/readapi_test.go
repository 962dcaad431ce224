package orchestrator_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
)

func TestReadAPINeedsUpgradedNode(t *testing.T) {
	b := newBed(t)
	n := b.node("a", b.token, func(n *api.Node) { n.Description.ApplyVersion = warden.ReadAPIVersion - 1 })
	zone := api.Clone(b.s.View().Zone(warden.DefaultZone))
	zone.TaskPolicy = &api.TaskPolicy{ReadApi: true}
	b.apply(store.Put(zone, zone.Meta.Version))
	proxy := b.service("proxy", 1, func(s *api.Service) {
		s.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/run/docker.sock", Target: "/run/docker.sock"}}
	})
	b.settle()
	if got, want := b.wanted(proxy)[0].Status.Message, "read-only API in place of the Docker socket: its warden is older"; !strings.Contains(got, want) {
		t.Fatalf("the message of the task = %q, want one with %q", got, want)
	}
	b.changeNode(n.Id, func(n *api.Node) { n.Description.ApplyVersion = warden.ReadAPIVersion })
	b.settle()
	b.want(proxy, "1:assigned@a")
}

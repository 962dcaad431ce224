package stack

import (
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestEnableIPv6FollowsTheZone(t *testing.T) {
	const file = `services: {web: {image: registry.test/web, networks: [front]}}
networks:
  front:
    enable_ipv6: true`
	const refusal = "4 networks.front.enable_ipv6 [wrong-zone] zone default forbids IPv6"
	allow := func(w *world, isAllowed bool) {
		zone := api.Clone(w.store.View().Zone("default"))
		zone.TaskPolicy = &api.TaskPolicy{Ipv6Allowed: isAllowed}
		storetest.Propose(t, w.store, store.Put(zone, zone.Meta.Version))
	}
	w := newWorld(t)
	same(t, "the problems of a new network", problemsOf(w.plan(file, Options{})), refusal)
	allow(w, true)
	w.deploy(file, Options{})
	deployed := w.store.View().Index()
	same(t, "the problems of a repeated deploy", problemsOf(w.plan(file, Options{})), "")
	if w.deploy(file, Options{}); w.store.View().Index() != deployed {
		t.Error("a repeated deploy has changed the cluster")
	}
	same(t, "the problems of an IPv6 subnet", problemsOf(w.plan(file+"\n    ipam: {config: [{subnet: 'fd12::/64'}]}", Options{})),
		"5 networks.front.ipam.config[0].subnet [invalid] a network has no IPv6 subnet, because tasks reach each other over IPv4")
	allow(w, false)
	same(t, "the problems after the zone has forbidden IPv6", problemsOf(w.plan(file, Options{})),
		"4 networks.front.enable_ipv6 [] has no effect, because zone default forbids IPv6")

	w = newWorld(t)
	w.deploy(strings.Replace(file, "true", "false", 1), Options{})
	same(t, "the problems of a network that gains the key", problemsOf(w.plan(file, Options{})), refusal)
	allow(w, true)
	same(t, "the problems of that network with IPv6", problemsOf(w.plan(file, Options{})), "")
}

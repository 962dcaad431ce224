package feed

import (
	"slices"
	"testing"

	"warden/api"
	"warden/network"
)

// The zones a and b share a published port, so their nodes are peers.
func TestOnlyZonesWithIPv6GetReportedIPv6Addresses(t *testing.T) {
	c := newCluster(nil)
	c.putNode("caller", "a", true)
	c.putService(80)
	report := &api.NetworkReport{Ips: []string{"192.0.2.2"}, Families: &api.HostFamilies{Ipv6Ips: []string{"2001:db8::2"}}}
	c.change(api.Kind_KIND_NODE, "peer", func(s *state) {
		s.nodes["peer"] = &api.Node{Id: "peer", Zone: "b", Network: &api.NodeNetwork{Number: 9}, Description: &api.NodeDescription{Network: report}}
	})
	m := c.newManager()
	only4, both := []string{"192.0.2.2"}, []string{"192.0.2.2", "2001:db8::2"}
	for _, step := range []struct {
		zone *api.Zone
		want []string
	}{
		{&api.Zone{Name: "a", TaskPolicy: &api.TaskPolicy{Ipv6Allowed: true}}, both},
		{&api.Zone{Name: "a"}, only4},
		{&api.Zone{Name: "a", Guard: &api.ZoneGuard{}}, both},
	} {
		c.change(api.Kind_KIND_ZONE, "a", func(s *state) { s.zones["a"] = step.zone })
		c.catchUp(m)
		for _, m := range []*manager{m, c.newManager()} {
			said := func(zone string) []string {
				return m.feed.world.scopes[network.PeersScope(zone)].entries[name{aPeer, "peer"}].(*api.NetworkPeer).SaidIps
			}
			if !slices.Equal(said("a"), step.want) || !slices.Equal(said("b"), only4) {
				t.Errorf("with %v, zone a gets %v and zone b %v, want %v and %v", step.zone, said("a"), said("b"), step.want, only4)
			}
		}
	}
}

package feed

import (
	"slices"
	"testing"

	"warden/api"
	"warden/internal/placing/rootless"
)

func TestANodeIsNoPeerUntilItIsApprovedAfterARestore(t *testing.T) {
	for _, restored := range []bool{false, true} {
		if p := peerOf(&api.Node{Network: &api.NodeNetwork{Number: 1}, Restored: restored}, nil); (p == nil) != restored {
			t.Errorf("peerOf(a node with restored=%v) = %v", restored, p)
		}
	}
}

// Other nodes would wait for the old keys of a converted manager during each rotation.
func TestANodeWithoutRootIsAPeerWithoutATunnel(t *testing.T) {
	n := &api.Node{Ip: "192.0.2.1", Description: &api.NodeDescription{Executor: rootless.Executor},
		Network: &api.NodeNetwork{Number: 1, Address: "10.192.0.1", Keys: []*api.TunnelKey{{}}}}
	p := peerOf(n, []*api.AddressBlock{{Prefix: "10.192.0.0/26"}})
	if len(p.GetIps()) != 1 || len(p.Keys)+len(p.Blocks) != 0 || p.Address != "" || (node{peer: p}).hasTunnel() {
		t.Errorf("peerOf(a converted manager) = %v, want only the address of its host", p)
	}
}

func TestNodesLearnTheMTUOfANetwork(t *testing.T) {
	if n := networkOf(&api.Network{Mtu: 1300}); n.GetMtu() != 1300 {
		t.Errorf("networkOf(a network with MTU 1300) = %v", n)
	}
}

// An older manager stores a node's families without a check.
func TestAPeerHasItsReportedAddressesOfBothFamilies(t *testing.T) {
	said := &api.HostFamilies{Ipv6Ips: []string{"2001:DB8::1", "fe80::1", "2001:db8::2%x", "192.0.2.9", "::ffff:192.0.2.9", "x"}}
	report := &api.NetworkReport{Ips: []string{"192.0.2.1"}, Families: said}
	p := peerOf(&api.Node{Network: &api.NodeNetwork{Number: 1}, Description: &api.NodeDescription{Network: report}}, nil)
	if want := []string{"192.0.2.1", "2001:db8::1"}; !slices.Equal(p.SaidIps, want) {
		t.Errorf("peerOf(%v).SaidIps = %v, want %v", report, p.SaidIps, want)
	}
}

// With IPv6, the entries for private addresses count in an open zone too.
func TestNodesGetTheEgressEntriesThatCount(t *testing.T) {
	for _, listed := range []bool{false, true} {
		for _, ipv6 := range []bool{false, true} {
			p := &api.TaskPolicy{EgressListed: listed, Ipv6Allowed: ipv6, EgressAllowed: []string{"fd12::5"}}
			s := settingsOf(nil, &api.Zone{TaskPolicy: p}, nil, nil, nil)
			if s.EgressListed != listed || s.Ipv6Allowed != ipv6 || (len(s.EgressAllowed) == 1) != (listed || ipv6) {
				t.Errorf("settingsOf(a zone with %v) = %v", p, s)
			}
		}
	}
}

package feed

import (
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

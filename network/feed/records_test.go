package feed

import (
	"testing"

	"warden/api"
)

func TestANodeIsNoPeerUntilItIsApprovedAfterARestore(t *testing.T) {
	for _, restored := range []bool{false, true} {
		if p := peerOf(&api.Node{Network: &api.NodeNetwork{Number: 1}, Restored: restored}, nil); (p == nil) != restored {
			t.Errorf("peerOf(a node with restored=%v) = %v", restored, p)
		}
	}
}

func TestNodesLearnTheMTUOfANetwork(t *testing.T) {
	if n := networkOf(&api.Network{Mtu: 1300}); n.GetMtu() != 1300 {
		t.Errorf("networkOf(a network with MTU 1300) = %v", n)
	}
}

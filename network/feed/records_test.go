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

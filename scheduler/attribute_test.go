package scheduler_test

import (
	"maps"
	"testing"

	"warden/scheduler"
)

// TestSpreadOverAttributes uses binpack, which would put all tasks on one node by itself.
func TestSpreadOverAttributes(t *testing.T) {
	nodes := []scheduler.Node{
		node("a", func(n *scheduler.Node) { n.IP = "192.0.2.1" }),
		node("b", func(n *scheduler.Node) { n.IP, n.Role, n.OS, n.Arch = "192.0.2.2", "manager", "other", "arm64" }),
	}
	for _, key := range []string{"node.id", "node.hostname", "node.role", "node.ip", "node.platform.os", "node.platform.arch"} {
		if err := scheduler.CheckSpread(key); err != nil {
			t.Errorf("CheckSpread(%s) = %v, want nil", key, err)
		}
		placed, _ := scheduler.Place(nodes, []scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 4), Spreads: []string{key}, Strategy: scheduler.Binpack}})
		got := map[string]int{}
		for _, p := range placed {
			got[p.NodeID]++
		}
		if want := map[string]int{"a": 2, "b": 2}; !maps.Equal(got, want) {
			t.Errorf("Place(spread=%s) = %v, want %v", key, got, want)
		}
	}
}

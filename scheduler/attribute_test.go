package scheduler_test

import (
	"maps"
	"slices"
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

// TestSpreadOverManyValues checks that a task goes to one of the values with the fewest tasks,
// wherever that value is among many.
func TestSpreadOverManyValues(t *testing.T) {
	var nodes []scheduler.Node
	for _, id := range ids("n", 200) {
		nodes = append(nodes, node(id))
	}
	for _, tasks := range []int{199, 399} {
		placed, _ := scheduler.Place(nodes, []scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", tasks), Spreads: []string{"node.id"}, Strategy: scheduler.Binpack}})
		got := map[string]int{}
		for _, p := range placed {
			got[p.NodeID]++
		}
		if most, want := slices.Max(slices.Collect(maps.Values(got))), tasks/len(nodes)+1; len(placed) != tasks || most != want {
			t.Errorf("Place(%d tasks) = %d tasks, up to %d on a node; want up to %d", tasks, len(placed), most, want)
		}
	}
}

// BenchmarkSpreadOverIDs places one task less than there are nodes, so that none is placed in bulk.
func BenchmarkSpreadOverIDs(b *testing.B) {
	var nodes []scheduler.Node
	for _, id := range ids("n", 10_000) {
		nodes = append(nodes, node(id))
	}
	groups := []scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", len(nodes)-1), Spreads: []string{"node.id"}}}
	for b.Loop() {
		scheduler.Place(nodes, groups)
	}
}

package scheduler_test

import (
	"fmt"
	"strings"
	"testing"

	"warden/scheduler"
)

// TestShortDisks checks that a node with a short disk gets only the tasks that fit nowhere else,
// and that a node with a full disk gets none, with each strategy.
func TestShortDisks(t *testing.T) {
	nodes := []scheduler.Node{
		node("full", func(n *scheduler.Node) { n.ShortDisk, n.DiskFull = "it is full", true }),
		node("low", func(n *scheduler.Node) { n.ShortDisk, n.Labels = "it is low", map[string]string{"rack": "2"} }),
		node("well", func(*scheduler.Node) {}),
	}
	for name, test := range map[string]struct {
		g    scheduler.Group
		want string
	}{
		"room elsewhere":       {scheduler.Group{}, "map[well:3] 0"},
		"a preference":         {scheduler.Group{Spreads: []string{"node.labels.rack"}}, "map[well:3] 0"},
		"no room elsewhere":    {scheduler.Group{MaxPerNode: 2}, "map[low:1 well:2] 0"},
		"one for each node":    {scheduler.Group{MaxPerNode: 1}, "map[low:1 well:1] 1"},
		"a volume, short disk": {scheduler.Group{Volumes: []scheduler.Volume{{Name: "v", Home: "low"}}, TaskIDs: []string{"1"}}, "map[low:1] 0"},
		"a volume, full disk":  {scheduler.Group{Volumes: []scheduler.Volume{{Name: "v", Home: "full"}}, TaskIDs: []string{"1"}}, "map[] 1"},
	} {
		for _, strategy := range []scheduler.Strategy{scheduler.Spread, scheduler.Binpack, scheduler.Random} {
			g := test.g
			if g.ServiceID, g.Zone, g.Strategy = "s", "default", strategy; g.TaskIDs == nil {
				g.TaskIDs = []string{"1", "2", "3"}
			}
			placed, unplaced := scheduler.Place(nodes, []scheduler.Group{g})
			on := map[string]int{}
			for _, p := range placed {
				on[p.NodeID]++
			}
			if got := fmt.Sprint(on, len(unplaced)); got != test.want {
				t.Errorf("%s, strategy %d: Place() = %s, want %s", name, strategy, got, test.want)
			}
			for _, u := range unplaced {
				if u.Reason.Class != scheduler.ClassDisk || !strings.Contains(u.Reason.Text, "1 node without disk space: it is full") ||
					strings.Contains(u.Reason.Text, "volume rm") {
					t.Errorf("%s: the reason is %+v, want the full disk and no advice to give data up", name, u.Reason)
				}
			}
		}
	}
	var got []string
	for _, v := range scheduler.Explain(nodes, scheduler.Group{ServiceID: "s", Zone: "default"}) {
		got = append(got, fmt.Sprintf("%s %v %s", v.NodeID, v.Fits, v.Why.Text))
	}
	const want = "well true |low true the node gets a task only if no other node fits: it is low|full false the node lacks disk space: it is full"
	if strings.Join(got, "|") != want {
		t.Errorf("Explain() = %q, want %q", got, want)
	}
}

// A task returns to its home whatever the strategy says, unless the home is full or short of disk.
func TestHome(t *testing.T) {
	nodes := []scheduler.Node{
		node("busy", func(n *scheduler.Node) { n.Tasks, n.ServiceTasks = 2, map[string]int{"s": 2} }),
		node("empty", func(*scheduler.Node) {}),
		node("low", func(n *scheduler.Node) { n.ShortDisk = "it is low" }),
	}
	for _, test := range []struct {
		g    scheduler.Group
		want string
	}{
		{scheduler.Group{Home: "busy"}, "busy"},
		{scheduler.Group{Home: "busy", Spreads: []string{"node.hostname"}}, "busy"},
		{scheduler.Group{Home: "empty", Strategy: scheduler.Binpack}, "empty"},
		{scheduler.Group{Home: "busy", MaxPerNode: 2}, "empty"},
		{scheduler.Group{Home: "low"}, "empty"},
		{scheduler.Group{Home: "removed"}, "empty"},
	} {
		g := test.g
		g.ServiceID, g.Zone, g.TaskIDs = "s", "default", []string{"1"}
		if placed, _ := scheduler.Place(nodes, []scheduler.Group{g}); len(placed) != 1 || placed[0].NodeID != test.want {
			t.Errorf("Place(%+v) = %v, want %s", test.g, placed, test.want)
		}
	}
}

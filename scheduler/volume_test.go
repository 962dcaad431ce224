package scheduler_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"warden/scheduler"
)

// TestVolumes checks that each task goes to the node that has its volume, and that a volume which
// one task takes is not free for later tasks in the same call.
func TestVolumes(t *testing.T) {
	const free, taken, closed = scheduler.VolumeFree, scheduler.VolumeTaken, scheduler.VolumeClosed
	for name, test := range map[string]struct {
		uses  map[string]scheduler.VolumeUse // the state of the volume "data", by node
		homes []string                       // the home node of each task
		want  string                         // the expected node of each task
	}{
		"none":                           {nil, []string{"", "", ""}, "[a b c]"},
		"home":                           {map[string]scheduler.VolumeUse{"c": taken}, []string{"c"}, "[c]"},
		"home of two":                    {map[string]scheduler.VolumeUse{"c": taken}, []string{"c", "c"}, "[c c]"},
		"free first":                     {map[string]scheduler.VolumeUse{"b": free, "c": taken}, []string{"", ""}, "[b a]"},
		"free, but the node is down":     {map[string]scheduler.VolumeUse{"down": free}, []string{""}, "[-]"},
		"free for one, on a node down":   {map[string]scheduler.VolumeUse{"down": free}, []string{"", ""}, "[- a]"},
		"free in another zone":           {map[string]scheduler.VolumeUse{"far": free}, []string{""}, "[a]"},
		"taken everywhere":               {map[string]scheduler.VolumeUse{"a": taken, "b": taken, "c": taken}, []string{""}, "[a]"},
		"closed":                         {map[string]scheduler.VolumeUse{"a": closed, "b": taken}, []string{"", ""}, "[c b]"},
		"home, which is being removed":   {map[string]scheduler.VolumeUse{"c": closed}, []string{"c"}, "[-]"},
		"a home that is there no longer": {map[string]scheduler.VolumeUse{"a": taken}, []string{"gone"}, "[b]"},
	} {
		var nodes []scheduler.Node
		for _, id := range []string{"a", "b", "c", "down", "far"} {
			nodes = append(nodes, node(id, func(n *scheduler.Node) {
				n.Ready = id != "down"
				if id == "far" {
					n.Zone = "pci"
				}
				if use, has := test.uses[id]; has {
					n.Volumes = map[string]scheduler.VolumeUse{"data": use}
				}
			}))
		}
		var groups []scheduler.Group
		for i, home := range test.homes {
			groups = append(groups, scheduler.Group{ServiceID: fmt.Sprint("s", i), Zone: "default", TaskIDs: []string{fmt.Sprint(i)}, Volumes: []scheduler.Volume{{Name: "data", Home: home}}})
		}
		placed, _ := scheduler.Place(nodes, groups)
		at := make([]string, len(test.homes))
		for i := range at {
			at[i] = "-"
			for _, p := range placed {
				if p.TaskID == fmt.Sprint(i) {
					at[i] = p.NodeID
				}
			}
		}
		if got := fmt.Sprint(at); got != test.want {
			t.Errorf("%s: the tasks are on %s, want %s", name, got, test.want)
		}
	}
}

// TestLeftVolumes checks that an unused volume on another node does not keep a task from the node
// that its constraint or its own data requires.
func TestLeftVolumes(t *testing.T) {
	var nodes []scheduler.Node
	for _, id := range []string{"a", "b", "c"} {
		nodes = append(nodes, node(id, func(n *scheduler.Node) { n.Labels = map[string]string{"disk": id} }))
	}
	nodes[0].Volumes = map[string]scheduler.VolumeUse{"data": scheduler.VolumeTaken}
	nodes[2].Volumes = map[string]scheduler.VolumeUse{"logs": scheduler.VolumeFree}
	onB, err := scheduler.ParseConstraint("node.labels.disk==b")
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		want string
		g    scheduler.Group
	}{
		{"a", scheduler.Group{Volumes: []scheduler.Volume{{Name: "data", Home: "a"}, {Name: "logs"}}}},
		{"a", scheduler.Group{Volumes: []scheduler.Volume{{Name: "logs"}, {Name: "data", Home: "a"}}}},
		{"b", scheduler.Group{Volumes: []scheduler.Volume{{Name: "logs"}}, Constraints: []scheduler.Constraint{onB}}},
		{"c", scheduler.Group{Volumes: []scheduler.Volume{{Name: "logs"}}}},
	} {
		test.g.ServiceID, test.g.Zone, test.g.TaskIDs = "s", "default", []string{"t"}
		placed, unplaced := scheduler.Place(nodes, []scheduler.Group{test.g})
		if len(placed) != 1 || placed[0].NodeID != test.want {
			t.Errorf("a task with volumes %v and constraints %v is on %v (%v), want %s", test.g.Volumes, test.g.Constraints, placed, unplaced, test.want)
		}
	}
}

// TestVolumesToGiveUp checks that the reason for a task that waits for volumes names each volume
// that would have to be removed, as far as the names fit into the reason.
func TestVolumesToGiveUp(t *testing.T) {
	const free = scheduler.VolumeFree
	rm := func(node, volume string) string {
		return "`wardenctl volume rm --force --node host-" + node + " " + volume + "`"
	}
	for _, test := range []struct {
		on   map[string][]string // the nodes that have each volume, by volume name
		down bool
		want string
	}{
		{map[string][]string{"data": {"a", "b"}}, true, "with " + rm("a", "data") + " and " + rm("b", "data")},
		{map[string][]string{"data": {"a"}, "wal": {"a"}}, true, "with " + rm("a", "data") + " and " + rm("a", "wal")},
		{map[string][]string{"data": {"a", "b"}, "wal": {"a"}}, true, "with " + rm("a", "data") + " and " + rm("a", "wal")},
		{map[string][]string{"data": {"a"}, "wal": {"b"}}, false, "with " + rm("a", "data") + ", or " + rm("b", "wal")},
		{map[string][]string{"data": {"a", "b"}, "wal": {"c"}}, false, "with " + rm("a", "data") + " and " + rm("b", "data") + ", or " + rm("c", "wal")},
		{map[string][]string{"data": strings.Split(strings.Repeat("x", 50), "")}, true, " more"},
	} {
		nodes := map[string]scheduler.Node{}
		for volume, ids := range test.on {
			for i, id := range ids {
				if len(ids) > 10 {
					id = fmt.Sprint(id, i)
				}
				n, known := nodes[id]
				if !known {
					n = node(id, func(n *scheduler.Node) { n.Ready, n.Volumes = !test.down, map[string]scheduler.VolumeUse{} })
				}
				n.Volumes[volume] = free
				nodes[id] = n
			}
		}
		g := scheduler.Group{ServiceID: "s", Zone: "default", TaskIDs: []string{"t"}, Volumes: []scheduler.Volume{{Name: "data"}, {Name: "wal"}}}
		_, unplaced := scheduler.Place(slices.Collect(maps.Values(nodes)), []scheduler.Group{g})
		if len(unplaced) != 1 || !strings.HasSuffix(unplaced[0].Reason.Text, test.want) || len(unplaced[0].Reason.Text) > scheduler.ReasonMax {
			t.Errorf("with volumes on %v, a task waits because of %v\nwant %s", test.on, unplaced, test.want)
		}
	}
}

// The first command in the reason of a task that waits for its volumes keeps the data, and names a
// node that can take both the task and the volumes.
func TestTheFirstRemedyKeepsTheData(t *testing.T) {
	const restore = "wardenctl volume restore --identity KEYFILE --node host-d data FILE"
	for name, c := range map[string]struct {
		change    func(*scheduler.Node)
		wal, want string
	}{
		"drained":          {func(n *scheduler.Node) { n.Active = false }, "a", "wardenctl volume move --node host-a --to host-d data wal"},
		"down":             {func(n *scheduler.Node) { n.Ready = false }, "a", restore},
		"drained and down": {func(n *scheduler.Node) { n.Active, n.Ready = false, false }, "a", restore},
		"apart":            {func(*scheduler.Node) {}, "d", "wardenctl volume move --node host-d --to host-a wal"},
		"joined twice": {func(n *scheduler.Node) { n.Active, n.Hostname = false, "host-b" }, "a",
			"wardenctl volume move --node a --to host-d data wal"},
	} {
		nodes := []scheduler.Node{node("a", c.change), node("b", func(n *scheduler.Node) { n.Ready = false }),
			node("c", func(n *scheduler.Node) { n.Volumes = map[string]scheduler.VolumeUse{"data": scheduler.VolumeTaken} }), node("d")}
		_, unplaced := scheduler.Place(nodes, []scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: []string{"t"},
			Volumes: []scheduler.Volume{{Name: "data", Home: "a"}, {Name: "wal", Home: c.wal}}}})
		if text := unplaced[0].Reason.Text; strings.Split(text, "`")[1] != c.want || !strings.Contains(text, "delete the data with") {
			t.Errorf("%s: the reason is %q, want %q first", name, text, c.want)
		}
	}
}

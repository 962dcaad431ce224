package scheduler_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden"
	"warden/scheduler"
)

const gib = 1 << 30

func node(id string, change ...func(*scheduler.Node)) scheduler.Node {
	n := scheduler.Node{ID: id, Hostname: "host-" + id, Role: "worker", Zone: "default", OS: "linux", Arch: "amd64",
		Active: true, Ready: true, NanoCPUs: 4e9, MemoryBytes: 8 * gib}
	for _, f := range change {
		f(&n)
	}
	return n
}

func ids(prefix string, n int) []string {
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("%s%d", prefix, i)
	}
	return out
}

func must(t testing.TB, s string) scheduler.Constraint {
	t.Helper()
	c, err := scheduler.ParseConstraint(s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Place spreads tasks over the nodes that fit, and gives each task that fits nowhere the exact
// reason.
func TestPlace(t *testing.T) {
	for _, test := range []struct {
		name   string
		nodes  []scheduler.Node
		groups []scheduler.Group
		want   string // the placements as TASK@NODE, then one line "TASK: REASON" per unplaced task
	}{
		{"ties go to the lower ID",
			[]scheduler.Node{node("c"), node("a"), node("b")},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 4)}},
			"t0@a t1@b t2@c t3@a"},
		{"fewest of the service, then fewest at all",
			[]scheduler.Node{
				node("a", func(n *scheduler.Node) { n.Tasks, n.ServiceTasks = 1, map[string]int{"s": 1} }),
				node("b", func(n *scheduler.Node) { n.Tasks = 5 }),
				node("c", func(n *scheduler.Node) { n.Tasks = 4 })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 3)}},
			"t0@c t1@b t2@a"},
		{"what one group took, the next sees",
			[]scheduler.Node{node("a"), node("b")},
			[]scheduler.Group{
				{ServiceID: "s", Zone: "default", NanoCPUs: 3e9, TaskIDs: ids("t", 1)},
				{ServiceID: "s", Zone: "default", NanoCPUs: 1e9, TaskIDs: ids("u", 1)},
				{ServiceID: "r", Zone: "default", NanoCPUs: 3e9, TaskIDs: ids("v", 2)}},
			"t0@a u0@b v0@b\n" +
				"v1: no suitable node (2 nodes with at most 1 CPU free, 3 CPUs needed)"},
		{"a node where the service fails though others run it comes last",
			[]scheduler.Node{
				node("a", func(n *scheduler.Node) {
					n.RecentFailures, n.Unfit = map[string]int{"s": 5}, map[string]bool{"s": true}
				}),
				node("b", func(n *scheduler.Node) { n.Tasks, n.RecentFailures = 9, map[string]int{"s": 4} })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 2)}, {ServiceID: "r", Zone: "default", TaskIDs: ids("u", 1)}},
			"t0@b t1@b u0@a"},
		{"failures do not outweigh the spread",
			[]scheduler.Node{
				node("a", func(n *scheduler.Node) { n.RecentFailures = map[string]int{"s": 30} }),
				node("b", func(n *scheduler.Node) { n.RecentFailures = map[string]int{"s": 20} }),
				node("c", func(n *scheduler.Node) { n.Tasks = 9 })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 6)}},
			"t0@c t1@b t2@a t3@c t4@b t5@a"},
		{"a node where the service keeps failing is better than none",
			[]scheduler.Node{node("a", func(n *scheduler.Node) { n.RecentFailures = map[string]int{"s": 50} })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 1)}},
			"t0@a"},
		{"every filter says its own",
			[]scheduler.Node{
				node("a"), node("b"), node("c", func(n *scheduler.Node) { n.Zone = "dmz" }),
				node("d", func(n *scheduler.Node) { n.Zone, n.Ready = "pci", false }),
				node("e", func(n *scheduler.Node) { n.Zone, n.Ready, n.Active = "pci", false, false }),
				node("f", func(n *scheduler.Node) { n.Zone = "pci" }),
				node("j", func(n *scheduler.Node) { n.Zone, n.Ready, n.Moving = "pci", false, true }),
				node("g", func(n *scheduler.Node) {
					n.Zone, n.Labels, n.UsedMemoryBytes = "pci", map[string]string{"disk": "ssd"}, 7*gib
				}),
				node("h", func(n *scheduler.Node) {
					n.Zone, n.Labels, n.UsedNanoCPUs = "pci", map[string]string{"disk": "ssd"}, 35e8
				}),
				node("i", func(n *scheduler.Node) {
					n.Zone, n.Labels, n.Tasks = "pci", map[string]string{"disk": "ssd"}, warden.AssignTasksMax
				})},
			[]scheduler.Group{{ServiceID: "s", Zone: "pci", NanoCPUs: 1e9, MemoryBytes: 4 * gib,
				Constraints: []scheduler.Constraint{must(t, "node.role==worker"), must(t, "node.labels.disk==ssd")}, TaskIDs: ids("t", 1)}},
			`t0: no suitable node (1 node moving to another zone; 1 node paused or drained; 1 node down; ` +
				`1 node without node.labels.disk==ssd; 1 node with 4096 tasks, which is the limit; 1 node with 0.5 CPUs free, 1 CPU needed; ` +
				`1 node with 1 GiB of memory free, 4 GiB needed)`},
		{"all nodes of the zone are drained",
			[]scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.Zone, n.Active = "pci", false }), node("c", func(n *scheduler.Node) { n.Zone, n.Active = "pci", false })},
			[]scheduler.Group{{ServiceID: "s", Zone: "pci", TaskIDs: ids("t", 1)}},
			`t0: no suitable node (2 nodes paused or drained): let a worker take tasks with ` + "`wardenctl node update --availability active host-b`"},
		{"the default zone has only a drained manager",
			[]scheduler.Node{
				node("a", func(n *scheduler.Node) { n.Role, n.Active = "manager", false }),
				node("b", func(n *scheduler.Node) { n.Zone = "prod" })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 1)}},
			"t0: no suitable node (1 node paused or drained): zone default has no worker. If the workers are in another zone, " +
				"`wardenctl status` says how to move the service, usually with `wardenctl service update --zone ZONE SERVICE`. " +
				"Otherwise add a worker. `wardenctl node update --availability active host-a` runs tasks on a manager, " +
				"where a task that escapes gets every key"},
		{"a node has chosen a name that a shell would run",
			[]scheduler.Node{node("a", func(n *scheduler.Node) { n.Hostname, n.Active = "a;b", false })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 1)}},
			`t0: no suitable node (1 node paused or drained): let a worker take tasks with ` + "`wardenctl node update --availability active 'a;b'`"},
		{"a secret that may not enter",
			[]scheduler.Node{node("a"), node("b")},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", SecretZones: [][]string{{}, {"default", "pci"}, {"pci"}}, TaskIDs: ids("t", 1)}},
			`t0: no suitable node (2 nodes in zone "default", which a secret of the service may not enter)`},
		{"a node for what it can run and limit",
			[]scheduler.Node{
				node("a", func(n *scheduler.Node) { n.Can = scheduler.RunHost | scheduler.LimitHostMemory }),
				node("b", func(n *scheduler.Node) { n.Can = scheduler.RunImage | scheduler.LimitImageCPU })},
			[]scheduler.Group{
				{ServiceID: "r", Zone: "default", Needs: scheduler.RunHost, TaskIDs: ids("t", 2)},
				{ServiceID: "s", Zone: "default", Needs: scheduler.RunImage | scheduler.LimitImageCPU, TaskIDs: ids("u", 2)},
				{ServiceID: "q", Zone: "default", Needs: scheduler.RunHost | scheduler.LimitHostCPU, TaskIDs: ids("v", 1)},
				{ServiceID: "q", Zone: "default", Needs: scheduler.RunImage | scheduler.LimitImageMemory, TaskIDs: ids("w", 1)}},
			"t0@a t1@a u0@b u1@b\n" +
				`v0: no suitable node (1 node that cannot run the image "host"; 1 node that cannot limit CPU)` + "\n" +
				"w0: no suitable node (1 node that cannot run images; 1 node that cannot limit the memory of images)"},
		{"the trouble of a node that could run images",
			[]scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.Trouble = "no engine; none" }), node("c", func(n *scheduler.Node) { n.Can = scheduler.RunImage })},
			[]scheduler.Group{{ServiceID: "r", Zone: "default", Needs: scheduler.RunImage, Constraints: []scheduler.Constraint{must(t, "node.hostname!=host-c")}, TaskIDs: ids("t", 1)}},
			"t0: no suitable node (1 node without node.hostname!=host-c; 2 nodes that cannot run images: no engine, none)"},
		{"what a task is bound to cannot connect it",
			[]scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.Can, n.NetworkTrouble = scheduler.RunHost, "no tun" })},
			[]scheduler.Group{{ServiceID: "r", Zone: "default", Needs: scheduler.RunHost | scheduler.Connect, Constraints: []scheduler.Constraint{must(t, "node.hostname==host-b")}, Remedy: "do that", TaskIDs: ids("t", 1)}},
			"t0: no suitable node (1 node without node.hostname==host-b; 1 node that cannot connect tasks to networks: no tun, do that)"},
		{"addresses are left on some nodes",
			[]scheduler.Node{node("a", func(n *scheduler.Node) {
				n.Can, n.Addresses, n.UsedAddresses = scheduler.AllNeeds|scheduler.Connect, 6, 6
			}), node("b", func(n *scheduler.Node) {
				n.Can, n.Addresses, n.UsedAddresses, n.Tasks = scheduler.AllNeeds|scheduler.Connect, 6, 4, 9
			})},
			[]scheduler.Group{{ServiceID: "r", Zone: "default", Needs: scheduler.Connect, TaskIDs: ids("t", 3)}, {ServiceID: "s", Zone: "default", TaskIDs: ids("u", 1)}},
			"t0@b t1@b u0@a\nt2: no suitable node (2 nodes without a free address: " + scheduler.UsedUp + ")"},
		{"secrets that may enter",
			[]scheduler.Node{node("a")},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", SecretZones: [][]string{nil, {"pci", "default"}}, TaskIDs: ids("t", 1)}},
			"t0@a"},
		{"unknown size takes only what reserves nothing",
			[]scheduler.Node{node("a", func(n *scheduler.Node) { n.NanoCPUs, n.MemoryBytes = 0, 0 })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", MemoryBytes: 1, TaskIDs: ids("t", 1)}, {ServiceID: "s", Zone: "default", TaskIDs: ids("u", 1)}},
			"u0@a\nt0: no suitable node (1 node that did not report its memory)"},
		{"more used than there is", // the node's capacity has shrunk
			[]scheduler.Node{node("a", func(n *scheduler.Node) { n.UsedMemoryBytes = 1 << 62 })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", MemoryBytes: 1536, TaskIDs: ids("t", 1)}},
			"t0: no suitable node (1 node with 0 B of memory free, 1.5 KiB needed)"},
		{"groups that ask for different things have reasons of their own",
			[]scheduler.Node{node("a"), node("b", func(n *scheduler.Node) { n.Zone = "pci" })},
			[]scheduler.Group{
				{ServiceID: "r", Zone: "default", NanoCPUs: 9e9, TaskIDs: ids("t", 1)}, {ServiceID: "s", Zone: "default", NanoCPUs: 9e9, TaskIDs: ids("u", 1)},
				{ServiceID: "s", Zone: "default", MemoryBytes: 9 * gib, TaskIDs: ids("v", 1)},
				{ServiceID: "s", Zone: "default", MemoryBytes: 9 * gib, Constraints: []scheduler.Constraint{must(t, "node.role==manager")}, TaskIDs: ids("w", 1)},
				{ServiceID: "s", Zone: "default", MemoryBytes: 9 * gib, SecretZones: [][]string{{"pci"}}, TaskIDs: ids("x", 1)},
				{ServiceID: "s", Zone: "pci", MemoryBytes: 9 * gib, TaskIDs: ids("y", 1)}},
			`t0: no suitable node (1 node with 4 CPUs free, 9 CPUs needed)` + "\n" +
				`u0: no suitable node (1 node with 4 CPUs free, 9 CPUs needed)` + "\n" +
				`v0: no suitable node (1 node with 8 GiB of memory free, 9 GiB needed)` + "\n" +
				`w0: no suitable node (1 node without node.role==manager)` + "\n" +
				`x0: no suitable node (1 node in zone "default", which a secret of the service may not enter)` + "\n" +
				`y0: no suitable node (1 node with 8 GiB of memory free, 9 GiB needed)`},
		{"no nodes", nil,
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 1)}},
			"t0: no suitable node (the cluster has no nodes)"},
		{"many zones in one line",
			[]scheduler.Node{
				node("a", func(n *scheduler.Node) { n.Zone = "a" }), node("b", func(n *scheduler.Node) { n.Zone = "b" }),
				node("c", func(n *scheduler.Node) { n.Zone = "c" }), node("d", func(n *scheduler.Node) { n.Zone = "d" }),
				node("e", func(n *scheduler.Node) { n.Ready = false })},
			[]scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", 1)}},
			`t0: no suitable node (1 node down)`},
	} {
		t.Run(test.name, func(t *testing.T) {
			placed, unplaced := scheduler.Place(test.nodes, test.groups)
			if got := text(placed, unplaced); got != test.want {
				t.Errorf("Place() =\n%s\nwant\n%s", got, test.want)
			}
		})
	}
}

func text(placed []scheduler.Placement, unplaced []scheduler.Unplaced) string {
	var p []string
	for _, x := range placed {
		p = append(p, x.TaskID+"@"+x.NodeID)
	}
	var lines []string
	if len(p) > 0 {
		lines = append(lines, strings.Join(p, " "))
	}
	for _, x := range unplaced {
		lines = append(lines, x.TaskID+": "+x.Reason.Text)
	}
	return strings.Join(lines, "\n")
}

func TestReasonIsBounded(t *testing.T) {
	var nodes []scheduler.Node
	g := scheduler.Group{ServiceID: "s", Zone: "default", TaskIDs: []string{"t"}}
	for i := range warden.ConstraintsMax {
		g.Constraints = append(g.Constraints, must(t, fmt.Sprintf("node.labels.l%d!=%s", i, strings.Repeat("ü", 100))))
		nodes = append(nodes, node(fmt.Sprint(i), func(n *scheduler.Node) {
			n.Labels = map[string]string{fmt.Sprintf("l%d", i): strings.Repeat("ü", 100)}
		}))
	}
	_, unplaced := scheduler.Place(nodes, []scheduler.Group{g})
	if r := unplaced[0].Reason.Text; len(r) > scheduler.ReasonMax || !strings.HasSuffix(r, "…") || strings.ToValidUTF8(r, "?") != r {
		t.Errorf("reason of %d bytes: %s", len(r), r)
	}
}

func TestBelongs(t *testing.T) {
	g := scheduler.Group{ServiceID: "s", Zone: "default", NanoCPUs: 99e9, Constraints: []scheduler.Constraint{must(t, "node.labels.a==b")}}
	for _, test := range []struct {
		node scheduler.Node
		want string
	}{
		{node("a", func(n *scheduler.Node) { n.Labels, n.Ready, n.Active = map[string]string{"a": "b"}, false, false }), ""},
		{node("a"), "without node.labels.a==b"},
		{node("a", func(n *scheduler.Node) { n.Zone = "pci" }), `in zone "pci", not "default"`},
	} {
		if ok, reason := scheduler.Belongs(test.node, g); ok != (test.want == "") || reason != test.want {
			t.Errorf("Belongs(%+v) = %v, %q, want %q", test.node, ok, reason, test.want)
		}
	}
}

// TestPlaceLaws checks properties of Place on random clusters. Each task gets exactly one answer,
// no node is overcommitted, no placement violates a filter, and the order of the nodes does not
// affect the result.
func TestPlaceLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		zones := rapid.SampledFrom([]string{"default", "pci"})
		var nodes []scheduler.Node
		for i := range rapid.IntRange(0, 12).Draw(t, "nodes") {
			nodes = append(nodes, node(fmt.Sprintf("n%02d", i), func(n *scheduler.Node) {
				n.Zone = zones.Draw(t, "zone")
				n.Ready, n.Active = rapid.IntRange(0, 5).Draw(t, "ready") > 0, rapid.IntRange(0, 5).Draw(t, "active") > 0
				n.NanoCPUs, n.UsedNanoCPUs = rapid.Int64Range(0, 8).Draw(t, "cpus"), rapid.Int64Range(0, 4).Draw(t, "used")
				n.Labels = map[string]string{"a": rapid.SampledFrom([]string{"x", "y"}).Draw(t, "label")}
				n.Tasks = rapid.IntRange(0, 3).Draw(t, "tasks")
				n.ServiceTasks = map[string]int{"s0": min(n.Tasks, rapid.IntRange(0, 3).Draw(t, "service tasks"))}
				n.RecentFailures = map[string]int{"s1": rapid.IntRange(0, 7).Draw(t, "failures")}
			}))
		}
		var groups []scheduler.Group
		all := map[string]scheduler.Group{}
		for i := range rapid.IntRange(0, 4).Draw(t, "groups") {
			g := scheduler.Group{ServiceID: fmt.Sprintf("s%d", i%3), Zone: zones.Draw(t, "zone"), NanoCPUs: rapid.Int64Range(0, 3).Draw(t, "reserve"),
				TaskIDs: ids(fmt.Sprintf("t%d-", i), rapid.IntRange(0, 20).Draw(t, "count"))}
			if rapid.Bool().Draw(t, "constrained") {
				c, err := scheduler.ParseConstraint("node.labels.a==x")
				if err != nil {
					t.Fatal(err)
				}
				g.Constraints = []scheduler.Constraint{c}
			}
			if rapid.IntRange(0, 3).Draw(t, "secret") == 0 {
				g.SecretZones = [][]string{{"pci"}}
			}
			groups = append(groups, g)
			for _, id := range g.TaskIDs {
				all[id] = g
			}
		}
		placed, unplaced := scheduler.Place(nodes, groups)
		if len(placed)+len(unplaced) != len(all) {
			t.Fatalf("%d tasks, %d answers", len(all), len(placed)+len(unplaced))
		}
		byID := map[string]scheduler.Node{}
		for _, n := range nodes {
			byID[n.ID] = n
		}
		took, answered := map[string]int64{}, map[string]bool{}
		for _, p := range placed {
			g, n := all[p.TaskID], byID[p.NodeID]
			ok, reason := scheduler.Belongs(n, g)
			if answered[p.TaskID] || !ok || !n.Ready || !n.Active || n.Zone != g.Zone || g.SecretZones != nil && g.Zone != "pci" {
				t.Fatalf("%v on %+v: %s", g, n, reason)
			}
			answered[p.TaskID] = true
			took[n.ID] += g.NanoCPUs
			if g.NanoCPUs > 0 && n.UsedNanoCPUs+took[n.ID] > n.NanoCPUs {
				t.Fatalf("%s has %d CPUs, %d used, and got %d", n.ID, n.NanoCPUs, n.UsedNanoCPUs, took[n.ID])
			}
		}
		for _, u := range unplaced {
			if answered[u.TaskID] || !slices.Contains(scheduler.Classes, u.Reason.Class) {
				t.Fatalf("%+v", u)
			}
			answered[u.TaskID] = true
		}
		slices.Reverse(nodes)
		if p, u := scheduler.Place(nodes, groups); !reflect.DeepEqual(p, placed) || !reflect.DeepEqual(u, unplaced) {
			t.Fatalf("the order of the nodes matters:\n%s\n%s", text(p, u), text(placed, unplaced))
		}
	})
}

func TestPlaceSpreadsEvenly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var nodes []scheduler.Node
		for i := range rapid.IntRange(1, 20).Draw(t, "nodes") {
			nodes = append(nodes, node(fmt.Sprintf("n%02d", i)))
		}
		placed, _ := scheduler.Place(nodes, []scheduler.Group{{ServiceID: "s", Zone: "default", TaskIDs: ids("t", rapid.IntRange(0, 100).Draw(t, "tasks"))}})
		count := map[string]int{}
		for _, p := range placed {
			count[p.NodeID]++
		}
		least, most := len(placed), 0
		for _, n := range nodes {
			least, most = min(least, count[n.ID]), max(most, count[n.ID])
		}
		if most-least > 1 {
			t.Fatalf("%d to %d tasks per node", least, most)
		}
	})
}

package scheduler_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warden"
	"warden/scheduler"
)

// drawNodes returns a random list of nodes, up to the given number. There are often more than 64,
// so that a set of nodes needs several words.
func drawNodes(t *rapid.T, most int) []scheduler.Node {
	var nodes []scheduler.Node
	for i := range rapid.IntRange(0, most).Draw(t, "nodes") {
		nodes = append(nodes, node(fmt.Sprintf("n%03d", i), func(n *scheduler.Node) {
			bits := rapid.Uint64().Draw(t, "node")
			take := func(n uint64) int { v := bits % n; bits /= n; return int(v) }
			n.Zone = []string{"default", "default", "pci"}[take(3)]
			n.Ready, n.Active = take(8) > 0, take(8) > 0
			n.NanoCPUs, n.MemoryBytes = int64(take(8)), int64(take(8))
			n.UsedNanoCPUs = int64(take(4))
			n.Labels = map[string]string{"a": []string{"x", "y", "z"}[take(3)]}
			if rack := take(4); rack > 0 {
				n.Labels["rack"] = fmt.Sprint(rack)
			}
			n.Can = scheduler.Needs(take(4))
			n.IP = []string{"10.0.0.1", "10.1.0.1", "", "192.0.2.1"}[take(4)]
			n.Arch = []string{"amd64", "arm64", "AArch64"}[take(3)]
			n.Tasks = []int{0, 1, 2, 3, warden.AssignTasksMax - 1}[take(5)]
			n.ServiceTasks = map[string]int{"s0": min(n.Tasks, take(3)), "s2": 0}
			n.RecentFailures = map[string]int{"s1": take(8)}
			n.Unfit = map[string]bool{"s1": n.RecentFailures["s1"] >= scheduler.FailuresMax && take(2) == 0}
			n.Generic, n.UsedGeneric = map[string]int64{"gpu": int64(take(5))}, map[string]int64{"gpu": int64(take(3))}
			n.Has, n.Bars = map[scheduler.Affinity]bool{}, map[scheduler.Affinity]bool{}
			if has := take(4); has < 2 {
				n.Has[db] = has == 0
			}
			if take(3) == 0 {
				n.Bars[cache] = true
			}
		}))
	}
	return nodes
}

var db, cache, web = affinity("service==db"), affinity("container.labels.tier==cache"), affinity("service==web")

func affinity(s string) scheduler.Affinity {
	a, err := warden.ParseAffinity(s)
	if err != nil {
		panic(err)
	}
	return a
}

func drawGroup(t *rapid.T, i, tasks int) scheduler.Group {
	g := scheduler.Group{ServiceID: fmt.Sprintf("s%d", i%4), Zone: rapid.SampledFrom([]string{"default", "pci"}).Draw(t, "zone"), Needs: scheduler.Needs(rapid.IntRange(0, 2).Draw(t, "needs")), NanoCPUs: rapid.Int64Range(0, 2).Draw(t, "cpus"),
		MemoryBytes: rapid.Int64Range(0, 2).Draw(t, "memory"), TaskIDs: ids(fmt.Sprintf("t%d-", i), rapid.IntRange(0, tasks).Draw(t, "count"))}
	for _, text := range []string{"node.labels.a==x", "node.labels.a!=y", "node.labels.b!=x", "node.ip==10.0.0.0/8", "node.ip!=10.0.0.1", "node.platform.arch==x86_64"} {
		if rapid.IntRange(0, 4).Draw(t, text) == 0 {
			c, err := scheduler.ParseConstraint(text)
			if err != nil {
				t.Fatal(err)
			}
			g.Constraints = append(g.Constraints, c)
		}
	}
	some := func(name string) bool { return rapid.IntRange(0, 3).Draw(t, name) == 0 }
	g.Spreads = rapid.SampledFrom([][]string{nil, nil, {"node.labels.rack"}, {"node.labels.a", "node.labels.rack"}, {"node.labels.none"}}).Draw(t, "spreads")
	if some("limited") {
		g.MaxPerNode = rapid.IntRange(1, 3).Draw(t, "per node")
	}
	if some("made for") {
		g.Platforms = []string{"linux/arm64"}
	}
	if some("generic") {
		g.Generic = []scheduler.Generic{{Kind: "gpu", Count: rapid.Int64Range(1, 2).Draw(t, "gpus")}}
	}
	for _, a := range []scheduler.Affinity{db, cache, web} {
		for _, list := range []*[]scheduler.Affinity{&g.Is, &g.With, &g.Without} {
			if rapid.IntRange(0, 9).Draw(t, a.String()) == 0 {
				*list = append(*list, a)
			}
		}
	}
	g.Strategy = scheduler.Strategy(rapid.SampledFrom([]int{0, 0, 0, 1, 2}).Draw(t, "strategy"))
	return g
}

// TestPlaceIsWhatTheRulesSay compares Place on random clusters with plainly, a naive implementation
// that gives each task the best node that fits.
func TestPlaceIsWhatTheRulesSay(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := drawNodes(t, 150)
		var groups []scheduler.Group
		for i := range rapid.IntRange(0, 6).Draw(t, "groups") {
			g := drawGroup(t, i, 300)
			if g.Strategy == scheduler.Random {
				g.Strategy = scheduler.Binpack
			}
			// Tasks with affinities may be placed out of order. TestPlaceKeepsItsPromises covers
			// them.
			g.With = nil
			groups = append(groups, g)
		}
		placed, unplaced := scheduler.Place(nodes, groups)
		want, left := plainly(nodes, groups)
		if got := perNode(placed); !reflect.DeepEqual(got, perNode(want)) {
			t.Fatalf("Place() = %s\nwant %s", text(placed, nil), text(want, nil))
		}
		count := map[string]int{}
		for _, u := range unplaced {
			count[u.TaskID[:2]]++
		}
		for _, id := range left {
			count[id[:2]]--
		}
		for g, n := range count {
			if n != 0 {
				t.Fatalf("%d tasks of %s more are not placed than should be", n, g)
			}
		}
	})
}

// perNode counts the tasks of each group on each node. The test compares only these counts, because
// the rules do not say which task of a group goes to which node.
func perNode(placed []scheduler.Placement) map[string]int {
	all := map[string]int{}
	for _, p := range placed {
		all[p.TaskID[:2]+"@"+p.NodeID]++
	}
	return all
}

// plainly is the reference implementation of Place. It places one task at a time and examines every
// node for each task.
func plainly(nodes []scheduler.Node, groups []scheduler.Group) (placed []scheduler.Placement, left []string) {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		n := &nodes[i]
		n.ServiceTasks, n.UsedGeneric, n.Has, n.Bars = maps.Clone(n.ServiceTasks), maps.Clone(n.UsedGeneric), maps.Clone(n.Has), maps.Clone(n.Bars)
	}
	for _, g := range groups {
		for _, id := range g.TaskIDs {
			best, at := -1, []int(nil)
			for i, n := range nodes {
				if broken(n, g) != "" {
					continue
				}
				if s := standing(nodes, n, g); best < 0 || slices.Compare(s, at) < 0 {
					best, at = i, s
				}
			}
			if best < 0 {
				left = append(left, id)
				continue
			}
			give(&nodes[best], g)
			placed = append(placed, scheduler.Placement{TaskID: id, NodeID: nodes[best].ID})
		}
	}
	return placed, left
}

// give adds one task of the group to the node's counts.
func give(n *scheduler.Node, g scheduler.Group) {
	n.Tasks++
	n.ServiceTasks[g.ServiceID]++
	n.UsedNanoCPUs += g.NanoCPUs
	n.UsedMemoryBytes += g.MemoryBytes
	for _, r := range g.Generic {
		n.UsedGeneric[r.Kind] += r.Count
	}
	for _, a := range g.Is {
		n.Has[a] = true
	}
	for _, a := range g.Without {
		n.Bars[a] = true
	}
}

// broken returns a rule that another task of the group would violate on the node, or "" if there is
// none. It does not check the affinities in g.With.
func broken(n scheduler.Node, g scheduler.Group) string {
	if ok, why := scheduler.Belongs(n, g); !ok {
		return why
	}
	switch {
	case !n.Ready || !n.Active:
		return "down or inactive"
	case n.Can&g.Needs != g.Needs:
		return "unable"
	case n.Tasks >= warden.AssignTasksMax:
		return "full"
	case g.NanoCPUs > 0 && n.NanoCPUs-n.UsedNanoCPUs < g.NanoCPUs || g.MemoryBytes > 0 && n.MemoryBytes-n.UsedMemoryBytes < g.MemoryBytes:
		return "over capacity"
	case len(g.Platforms) > 0 && !slices.Contains(g.Platforms, scheduler.Platform(n.OS, n.Arch)):
		return "other platform"
	case g.MaxPerNode > 0 && n.ServiceTasks[g.ServiceID] >= g.MaxPerNode:
		return "too many of the service"
	}
	for _, r := range g.Generic {
		if n.Generic[r.Kind]-n.UsedGeneric[r.Kind] < r.Count {
			return "over its generic resources"
		}
	}
	for _, a := range g.Without {
		if _, has := n.Has[a]; has {
			return "anti-affinity"
		}
	}
	for _, a := range g.Is {
		if n.Bars[a] {
			return "anti-affinity of another"
		}
	}
	return ""
}

// standing returns the sort key of node n for the group; the lowest key wins. The key omits the ID,
// because the caller visits the nodes in the order of their IDs.
func standing(nodes []scheduler.Node, n scheduler.Node, g scheduler.Group) (at []int) {
	for depth := range g.Spreads {
		tasks := 0
		for _, o := range nodes {
			same := o.Zone == g.Zone
			for _, key := range g.Spreads[:depth+1] {
				same = same && o.Labels[key[len("node.labels."):]] == n.Labels[key[len("node.labels."):]]
			}
			if same {
				tasks += o.ServiceTasks[g.ServiceID]
			}
		}
		at = append(at, tasks)
	}
	failures, unfit := n.RecentFailures[g.ServiceID], 0
	if failures < scheduler.FailuresMax {
		failures = 0
	}
	if n.Unfit[g.ServiceID] {
		unfit = 1
	}
	if g.Strategy == scheduler.Binpack {
		return append(at, unfit, failures, -n.Tasks)
	}
	return append(at, unfit, n.ServiceTasks[g.ServiceID], failures, n.Tasks)
}

// TestPlaceKeepsItsPromises replays the placements for random groups in order, and checks that none
// violates a rule. It also checks that no node could have taken an unplaced task.
func TestPlaceKeepsItsPromises(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := drawNodes(t, 70)
		var groups []scheduler.Group
		of := map[string]scheduler.Group{}
		for i := range rapid.IntRange(1, 6).Draw(t, "groups") {
			g := drawGroup(t, i, 20)
			groups = append(groups, g)
			for _, id := range g.TaskIDs {
				of[id] = g
			}
		}
		placed, unplaced := scheduler.Place(nodes, groups)
		if len(placed)+len(unplaced) != len(of) {
			t.Fatalf("%d tasks, %d placed, %d not", len(of), len(placed), len(unplaced))
		}
		byID := map[string]*scheduler.Node{}
		for i := range nodes {
			byID[nodes[i].ID] = &nodes[i]
		}
		lonely := func(n *scheduler.Node, g scheduler.Group) bool {
			return slices.ContainsFunc(g.With, func(a scheduler.Affinity) bool {
				begins := slices.Contains(g.Is, a) && !slices.ContainsFunc(nodes, func(o scheduler.Node) bool { return o.Zone == g.Zone && o.Has[a] })
				return !n.Has[a] && !begins
			})
		}
		for _, p := range placed {
			n, g := byID[p.NodeID], of[p.TaskID]
			if why := broken(*n, g); why != "" || lonely(n, g) {
				t.Fatalf("%s on %+v: %s (company: %v)\n%+v", p.TaskID, n, why, !lonely(n, g), g)
			}
			give(n, g)
			delete(of, p.TaskID)
		}
		for _, u := range unplaced {
			for i := range nodes {
				if g := of[u.TaskID]; broken(nodes[i], g) == "" && !lonely(&nodes[i], g) {
					t.Fatalf("%s would fit on %+v, but: %s\n%+v", u.TaskID, nodes[i], u.Reason.Text, g)
				}
			}
			if !slices.Contains(scheduler.Classes, u.Reason.Class) {
				t.Fatalf("%+v", u)
			}
		}
	})
}

// TestExplainAgreesWithPlace checks that Place chooses the first node that Explain lists as
// fitting. It also checks that a task which is constrained to one node is placed exactly if Explain
// says that the node fits.
func TestExplainAgreesWithPlace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := drawNodes(t, 70)
		for i := range nodes {
			nodes[i].ID = fmt.Sprintf("%025d", i) // a node.id constraint needs a well-formed ID
			if use := rapid.IntRange(0, 6).Draw(t, "volume"); use <= 2 {
				nodes[i].Volumes = map[string]scheduler.VolumeUse{"v": scheduler.VolumeUse(use)}
			}
		}
		g := drawGroup(t, 0, 0)
		if rapid.IntRange(0, 3).Draw(t, "has a volume") == 0 {
			g.Volumes = []scheduler.Volume{{Name: "v"}}
		}
		verdicts := scheduler.Explain(nodes, g)
		if len(verdicts) != len(nodes) {
			t.Fatalf("%d verdicts of %d nodes", len(verdicts), len(nodes))
		}
		g.TaskIDs = []string{"t"}
		placed, _ := scheduler.Place(nodes, []scheduler.Group{g})
		if fits := len(verdicts) > 0 && verdicts[0].Fits; fits != (len(placed) > 0) || fits && g.Strategy != scheduler.Random && placed[0].NodeID != verdicts[0].NodeID {
			t.Fatalf("Place() = %v, but Explain() = %+v", placed, verdicts)
		}
		for i, v := range verdicts {
			if v.Fits != (v.Why == warden.Reason{}) || !v.Fits && !sentence.MatchString(v.Why.Text) || i > 0 && v.Fits && !verdicts[i-1].Fits {
				t.Fatalf("verdict %d is %+v", i, v)
			}
			if len(placed) > 0 && placed[0].NodeID == v.NodeID && !v.Fits {
				t.Fatalf("Place() = %v, but Explain() = %+v", placed, v)
			}
			// The constraint below would change which volumes tie the task to a node.
			if len(g.Volumes) > 0 {
				continue
			}
			alone := g
			only, err := scheduler.ParseConstraint("node.id==" + v.NodeID)
			if err != nil {
				t.Fatal(err)
			}
			alone.Constraints = append(slices.Clone(g.Constraints), only)
			if p, u := scheduler.Place(nodes, []scheduler.Group{alone}); len(p) > 0 != v.Fits {
				t.Fatalf("Explain() = %+v, but Place() there = %v, %v\n%+v", v, p, u, g)
			}
		}
	})
}

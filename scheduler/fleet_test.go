package scheduler_test

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warden/scheduler"
)

// After any changes of its nodes and any earlier placements, a Fleet decides as Place does.
func TestFleetAgreesWithPlace(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var fleet scheduler.Fleet
		first, nodes := drawNodes(t, 150), map[string]scheduler.Node{}
		put := func(n scheduler.Node) {
			nodes[n.ID] = n
			fleet.Put(n)
		}
		for _, n := range slices.Backward(first) {
			put(n)
		}
		for range 12 {
			for range min(len(first), rapid.IntRange(0, 3).Draw(t, "changes")) {
				id := rapid.SampledFrom(first).Draw(t, "changed").ID
				if n, has := nodes[id]; !has {
					put(node(id))
				} else if rapid.IntRange(0, 20).Draw(t, "removed") == 10 {
					delete(nodes, id)
					fleet.Remove(id)
				} else {
					put(drawChange(t, n, rapid.SampledFrom(first).Draw(t, "model")))
				}
			}
			var groups []scheduler.Group
			for i := range rapid.IntRange(0, 4).Draw(t, "groups") {
				g := drawGroup(t, i, 40)
				switch rapid.IntRange(0, 4).Draw(t, "extra") {
				case 1:
					g.TaskIDs, g.Volumes = g.TaskIDs[:min(1, len(g.TaskIDs))], []scheduler.Volume{{Name: "data"}}
				case 2:
					g.Ports = []scheduler.Port{{Protocol: "tcp", Number: 80}}
				}
				groups = append(groups, g)
			}
			placed, unplaced := fleet.Place(groups)
			want, left := scheduler.Place(slices.Collect(maps.Values(nodes)), groups)
			if !slices.Equal(placed, want) || !slices.Equal(unplaced, left) {
				t.Fatalf("Fleet.Place() = %s\nwant %s", text(placed, unplaced), text(want, left))
			}
		}
	})
}

// drawChange returns n with a few other values, most of which come from m.
func drawChange(t *rapid.T, n, m scheduler.Node) scheduler.Node {
	rapid.SampledFrom([]func(){
		func() {
			n.Tasks, n.ServiceTasks, n.UsedNanoCPUs, n.UsedGeneric = m.Tasks, m.ServiceTasks, m.UsedNanoCPUs, m.UsedGeneric
		},
		func() { n.RecentFailures, n.Unfit, n.Has, n.Bars = m.RecentFailures, m.Unfit, m.Has, m.Bars },
		func() { n.Volumes = map[string]scheduler.VolumeUse{"data": scheduler.VolumeUse(m.Tasks % 3)} },
		func() { n.Ready, n.Active = m.Ready, m.Active },
		func() { n.Volumes, n.ShortDisk, n.DiskFull = nil, "", false },
		func() { n.ShortDisk, n.DiskFull = "short", m.Tasks == 0 },
		func() { n.Moving = !n.Moving },
		func() { n.Zone = m.Zone },
		func() { n.Labels = m.Labels },
		func() { n.Can = m.Can },
		func() { n.IP = m.IP },
		func() { n.Arch = m.Arch },
	}).Draw(t, "change")()
	return n
}

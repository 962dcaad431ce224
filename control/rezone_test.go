package control_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// The latest command decides to which zone a node moves, and a repeated command changes nothing.
// Before apply version 4, a node changes its zone at once.
func TestNodeChangesZone(t *testing.T) {
	box := worker("box")
	box.LeafZone = "default"
	w := newWorld(t, box)
	do[*api.ChangeReply](t, w.Server, "CreateZone", &api.CreateZoneRequest{Name: "dmz"})
	version := uint64(1)
	for _, c := range []struct {
		zone, next, says string
		changes          bool
	}{
		{"default", "", "", false},
		{"pci", "pci", "certificate for zone pci", true},
		{"pci", "pci", "", false},
		{"dmz", "dmz", "certificate for zone dmz", true},
		{"default", "", "it stays in zone default", true},
		{"default", "", "", false},
	} {
		reply := do[*api.ChangeReply](t, w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: "box", Zone: c.zone})
		if c.changes {
			version++
		}
		n := w.store.View().Node(box.Id)
		if says := strings.Join(reply.Warnings, "; "); n.Zone != "default" || n.NextZone != c.next || n.Meta.Version != version || !strings.Contains(says, c.says) || c.says == "" && says != "" {
			t.Errorf("UpdateNode(%s) = %q, version %d in zone %s, which moves to %q; want %q, version %d, %q", c.zone, says, n.Meta.Version, n.Zone, n.NextZone, c.says, version, c.next)
		}
	}
	old := worker("old")
	w = newWorldOf(t, warden.MovesVersion-1, old)
	do[*api.ChangeReply](t, w.Server, "UpdateNode", &api.UpdateNodeRequest{Reference: "old", Zone: "pci"})
	if n := w.store.View().Node(old.Id); n.Zone != "pci" || n.NextZone != "" {
		t.Errorf("before apply version %d the node is in zone %s and moves to %q, want pci at once", warden.MovesVersion, n.Zone, n.NextZone)
	}
}

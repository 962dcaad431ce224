package control_test

import (
	"strings"
	"testing"

	"warden/api"
)

// The latest command decides to which zone a node moves, and a repeated command changes nothing.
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
}

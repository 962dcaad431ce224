package status

import (
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/running/protection"
)

func TestDroppedProtections(t *testing.T) {
	node := func(host, name, reason string) *api.Node {
		return &api.Node{Hostname: host,
			Description: &api.NodeDescription{DroppedProtections: []*api.DroppedProtection{{Name: name, Reason: reason}}}}
	}
	drained := node("manager", protection.Cgroups, "read-only")
	drained.Availability = api.Availability_AVAILABILITY_DRAIN
	found := droppedProtections([]*api.Node{{Hostname: "well"}, drained,
		node("b", protection.WriteLimit, "no loop"), node("a", protection.WriteLimit, "no loop"),
		node("c", "of a newer release", "\x1b[2J\n"+strings.Repeat("x", 1<<16))})
	if len(found) != 2 || slices.ContainsFunc(found, finding.IsProblem) {
		t.Fatalf("droppedProtections() = %v, want two warnings", found)
	}
	if f := found[0]; f.Code != finding.NoWriteLimit.Code || !strings.HasPrefix(f.Text, "on a, b, ") ||
		!strings.Contains(f.Text, "no loop") {
		t.Errorf("the first finding = %v, want the limit on writes, with both hosts and the reason", f)
	}
	if f := found[1]; f.Code != finding.ProtectionDropped.Code || len(f.Text) > 1000 || strings.ContainsAny(f.Text, "\x1b\n") {
		t.Errorf("the second finding = %.1000v, want an unknown protection on one short line", f)
	}
}

func TestUnconfinedChildIsANoteOnADrainedNode(t *testing.T) {
	dropped := &api.NodeDescription{DroppedProtections: []*api.DroppedProtection{{Name: protection.ConfinedChildren, Reason: "no tmpfs"}}}
	for availability, want := range map[api.Availability]*finding.Kind{
		api.Availability_AVAILABILITY_ACTIVE: finding.ChildUnconfined,
		api.Availability_AVAILABILITY_DRAIN:  finding.DrainedChildUnconfined,
	} {
		found := droppedProtections([]*api.Node{{Hostname: "a", Availability: availability, Description: dropped}})
		if len(found) != 1 || found[0].Code != want.Code {
			t.Errorf("droppedProtections(%v) = %v, want %s", availability, found, want.Code)
		}
	}
}

func TestKeptCapabilitiesCountOnADrainedNode(t *testing.T) {
	dropped := &api.NodeDescription{DroppedProtections: []*api.DroppedProtection{{Name: protection.Capabilities, Reason: "cgo"}}}
	found := droppedProtections([]*api.Node{{Hostname: "a", Availability: api.Availability_AVAILABILITY_DRAIN, Description: dropped}})
	if len(found) != 1 || found[0].Code != finding.CapabilitiesKept.Code {
		t.Errorf("droppedProtections() = %v, want %s", found, finding.CapabilitiesKept.Code)
	}
}

package orchestrator_test

import (
	"testing"

	"warden"
	"warden/api"
)

// An older manager does not pass a node's disks on, so a recorded report may be stale.
func TestAFullDiskCountsWhenAllManagersKnowIt(t *testing.T) {
	for version, want := range map[uint32]string{warden.DisksVersion - 1: "a", warden.DisksVersion: "-"} {
		b := newBedOf(t, version)
		b.node("a", b.token, func(n *api.Node) { n.Description.ShortDisks = []*api.ShortDisk{{Path: "/data"}} })
		b.wantHosts(b.service("web", 1), want)
	}
}

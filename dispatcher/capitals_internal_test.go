package dispatcher

import (
	"testing"

	"warden"
	"warden/api"
)

// A node that went back to an older release would refuse its whole assignment because of one name.
func TestCapitalsAreKeptFromOlderNodes(t *testing.T) {
	task := &api.Task{ServiceName: "Web", Spec: &api.TaskSpec{Zone: "z"}}
	for _, version := range []uint32{warden.CapitalsVersion - 1, warden.CapitalsVersion} {
		node := &api.Node{Zone: "z", Description: &api.NodeDescription{ApplyVersion: version}}
		_, reason := deliverable(&fakeView{}, node, task, func(string) bool { return true }, nil)
		if sent := reason == ""; sent != (version >= warden.CapitalsVersion) {
			t.Errorf("deliverable for a node with version %d = %q", version, reason)
		}
	}
}

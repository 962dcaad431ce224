package orchestrator

import (
	"testing"

	"warden"
	"warden/api"
	"warden/scheduler"
)

// TestChrootOnOlderNodes checks that a service of the first edition with SYS_CHROOT stays off older
// nodes exactly if these nodes would find that the zone forbids the capability.
func TestChrootOnOlderNodes(t *testing.T) {
	spec := &api.TaskSpec{Image: "sshd", Zone: "default", Container: &api.Container{CapabilityAdd: []string{"SYS_CHROOT"}}}
	for policy, want := range map[*api.TaskPolicy]bool{{}: true, {CapabilityAdd: []string{"SYS_CHROOT"}}: false} {
		c := newCluster(Input{Zones: []*api.Zone{{Name: "default", TaskPolicy: policy}}, ApplyVersion: warden.ApplyVersion})
		if got := c.group(&api.Task{Spec: spec}).Needs&scheduler.NewSettings != 0; got != want {
			t.Errorf("in a zone with %v, the task needs a new node = %t, want %t", policy, got, want)
		}
	}
}

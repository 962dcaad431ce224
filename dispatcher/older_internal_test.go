package dispatcher

import (
	"testing"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// A node that went back to an older release would refuse its whole assignment because of one task.
func TestNewSettingsAreKeptFromOlderNodes(t *testing.T) {
	volume := func(source string) []*api.Mount {
		return []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: source, Target: "/data"}}
	}
	for _, c := range []struct {
		service string
		spec    *api.TaskSpec
		refused bool // by an older node
	}{
		{"Web", &api.TaskSpec{}, true},
		{"secret-path", &api.TaskSpec{Secrets: []*api.SecretReference{{Target: "/etc/key"}}}, true},
		{"config-in-volume", &api.TaskSpec{Mounts: volume("data"), Configs: []*api.SecretReference{{Target: "/data/conf"}}}, true},
		{"volume-of-node", &api.TaskSpec{Mounts: volume("{{.Node.ID}}"), Templates: true}, true},
		{"log-limits", &api.TaskSpec{Logs: &api.LogLimits{Files: 3}}, false},
	} {
		c.spec.Zone, c.spec.Image, c.spec.Restart = "z", warden.HostImage, api.RestartCondition_RESTART_ANY
		if err := taskspec.Check(c.spec.Values(warden.ProgramsVersion)); err != nil {
			t.Fatalf("Check(%s) = %v", c.service, err)
		}
		task := &api.Task{ServiceName: c.service, Spec: c.spec}
		for version, want := range map[uint32]bool{warden.ProgramsVersion - 1: c.refused, warden.ProgramsVersion: false} {
			node := &api.Node{Zone: "z", Description: &api.NodeDescription{ApplyVersion: version}}
			if _, reason := deliverable(&fakeView{}, node, task, func(string) bool { return true }, nil); (reason != "") != want {
				t.Errorf("deliverable(%s) for a node with version %d = %q, want a reason: %t", c.service, version, reason, want)
			}
		}
	}
}

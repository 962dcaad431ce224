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

// An older node would ignore how a task reloads. For on-change=command it would refuse its whole
// assignment, even if the task must stop.
func TestReloadsAreKeptFromOlderNodes(t *testing.T) {
	const running, shutdown = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	command := &api.TaskSpec{ReloadCommand: []string{"CMD", "true"}}
	file := &api.TaskSpec{Configs: []*api.SecretReference{{OnChange: api.OnChange_ON_CHANGE_COMMAND}}}
	for _, c := range []struct {
		spec    *api.TaskSpec
		desired api.TaskState
		refused bool // by an older node
	}{
		{command, running, true}, {command, shutdown, false}, {file, shutdown, true},
		{&api.TaskSpec{Identity: &api.TaskIdentity{OnChange: api.OnChange_ON_CHANGE_RESTART}}, running, true},
		{&api.TaskSpec{Identity: &api.TaskIdentity{Signal: "SIGHUP"}}, running, false},
	} {
		for version, want := range map[uint32]bool{warden.ReloadVersion - 1: c.refused, warden.ReloadVersion: false} {
			node := &api.Node{Description: &api.NodeDescription{ApplyVersion: version}}
			if got := tooNew(node, nil, &api.Task{Spec: c.spec, DesiredState: c.desired}); (got != "") != want {
				t.Errorf("tooNew(%v, %s) for a node with version %d = %q, want a setting: %t", c.spec, c.desired, version, got, want)
			}
		}
	}
}

// A node may go back to an older version after it was given an exclusive task. It must not start
// the task, but must still learn that the task has to stop.
func TestExclusiveTasksAreKeptFromOlderNodes(t *testing.T) {
	for desired, refused := range map[api.TaskState]bool{api.TaskState_TASK_RUNNING: true, api.TaskState_TASK_SHUTDOWN: false} {
		task := &api.Task{Spec: &api.TaskSpec{Exclusive: true}, DesiredState: desired, Status: &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED}}
		for version, want := range map[uint32]bool{warden.ExclusiveVersion - 1: refused, warden.ExclusiveVersion: false} {
			node := &api.Node{Description: &api.NodeDescription{ApplyVersion: version}}
			if got := tooNew(node, nil, task); (got != "") != want {
				t.Errorf("tooNew(%s) for a node with version %d = %q, want a setting: %t", desired, version, got, want)
			}
		}
	}
}

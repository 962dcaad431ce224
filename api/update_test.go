package api_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

func base() *api.TaskSpec {
	return &api.TaskSpec{Image: "host", Command: []string{"a", "b"}, Env: []string{"A=1", "B=2"}, Labels: map[string]string{"a": "b", "c": "d"}, Zone: "default",
		Constraints: []string{"node.role==worker"}, Resources: &api.Resources{ReserveNanoCpus: 1, ReserveMemoryBytes: 2, LimitNanoCpus: 3, LimitMemoryBytes: 4},
		Secrets: []*api.SecretReference{{SecretId: "s1", SecretName: "s", Version: 3, Target: "x", Uid: 1, Gid: 2, Mode: 0o440}, {SecretId: "s2", SecretName: "t", Version: 1, Target: "y"}},
		Restart: api.RestartCondition_RESTART_ANY, StopGraceNs: 1, RestartDelayNs: 2, RestartAttemptsMax: 3, Force: 1}
}

func attached(networks ...string) *api.TaskNetwork {
	n := &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	for _, id := range networks {
		n.Networks = append(n.Networks, &api.NetworkAttachment{NetworkId: id, NetworkName: id})
	}
	return n
}

// TestChanged checks for each field of TaskSpec whether changing it replaces the task. The test
// fails if a field has no row in the table.
func TestChanged(t *testing.T) {
	rows := []struct {
		field, name string
		change      func(*api.TaskSpec)
		want        bool
	}{
		{"", "nothing", func(*api.TaskSpec) {}, false},
		{"image", "other", func(s *api.TaskSpec) { s.Image = "web:2" }, true},
		{"command", "word added", func(s *api.TaskSpec) { s.Command = append(s.Command, "") }, true},
		{"command", "words in another order", func(s *api.TaskSpec) { s.Command = []string{"b", "a"} }, true},
		{"command", "none", func(s *api.TaskSpec) { s.Command = nil }, true},
		{"env", "other value", func(s *api.TaskSpec) { s.Env[0] = "A=2" }, true},
		{"env", "another order, which programs see", func(s *api.TaskSpec) { s.Env = []string{"B=2", "A=1"} }, true},
		{"labels", "other value", func(s *api.TaskSpec) { s.Labels["a"] = "x" }, true},
		{"labels", "one less", func(s *api.TaskSpec) { delete(s.Labels, "a") }, true},
		{"zone", "other", func(s *api.TaskSpec) { s.Zone = "pci" }, true},
		{"constraints", "other: the node says", func(s *api.TaskSpec) { s.Constraints = []string{"node.labels.a==b"} }, false},
		{"constraints", "none", func(s *api.TaskSpec) { s.Constraints = nil }, false},
		{"secrets", "other version", func(s *api.TaskSpec) { s.Secrets[0].Version = 4 }, true},
		{"secrets", "other secret", func(s *api.TaskSpec) { s.Secrets[0].SecretId = "s3" }, true},
		{"secrets", "other target", func(s *api.TaskSpec) { s.Secrets[0].Target = "z" }, true},
		{"secrets", "targets swapped", func(s *api.TaskSpec) { s.Secrets[0].Target, s.Secrets[1].Target = "y", "x" }, true},
		{"secrets", "other user", func(s *api.TaskSpec) { s.Secrets[0].Uid = 9 }, true},
		{"secrets", "other group", func(s *api.TaskSpec) { s.Secrets[0].Gid = 9 }, true},
		{"secrets", "other mode", func(s *api.TaskSpec) { s.Secrets[0].Mode = 0o400 }, true},
		{"secrets", "the default mode written out", func(s *api.TaskSpec) { s.Secrets[1].Mode = 0o400 }, false},
		{"secrets", "another order", func(s *api.TaskSpec) { s.Secrets[0], s.Secrets[1] = s.Secrets[1], s.Secrets[0] }, false},
		{"secrets", "one less", func(s *api.TaskSpec) { s.Secrets = s.Secrets[:1] }, true},
		{"resources", "none", func(s *api.TaskSpec) { s.Resources = nil }, true},
		{"resources", "reserved CPU", func(s *api.TaskSpec) { s.Resources.ReserveNanoCpus = 9 }, true},
		{"resources", "reserved memory", func(s *api.TaskSpec) { s.Resources.ReserveMemoryBytes = 9 }, true},
		{"resources", "limit of CPU", func(s *api.TaskSpec) { s.Resources.LimitNanoCpus = 9 }, true},
		{"resources", "limit of memory", func(s *api.TaskSpec) { s.Resources.LimitMemoryBytes = 9 }, true},
		{"restart", "other condition", func(s *api.TaskSpec) { s.Restart = api.RestartCondition_RESTART_NONE }, false},
		{"stop_grace_ns", "other", func(s *api.TaskSpec) { s.StopGraceNs = 9 }, false},
		{"restart_delay_ns", "other", func(s *api.TaskSpec) { s.RestartDelayNs = 9 }, false},
		{"restart_attempts_max", "other", func(s *api.TaskSpec) { s.RestartAttemptsMax = 9 }, false},
		{"restart_window_ns", "other", func(s *api.TaskSpec) { s.RestartWindowNs = 9 }, false},
		{"platforms", "those of the image", func(s *api.TaskSpec) { s.Platforms = &api.ImagePlatforms{Image: "x"} }, false},
		{"force", "raised", func(s *api.TaskSpec) { s.Force++ }, true},
		{"network", "one of its own", func(s *api.TaskSpec) { s.Network = attached() }, true},
		{"resources", "limit of processes", func(s *api.TaskSpec) { s.Resources.LimitPids = 9 }, true},
		{"container", "another user", func(s *api.TaskSpec) { s.Container = &api.Container{User: "app"} }, true},
		{"configs", "one", func(s *api.TaskSpec) { s.Configs = []*api.SecretReference{{SecretId: "c1", Version: 1, Target: "/x"}} }, true},
		{"mounts", "one", func(s *api.TaskSpec) { s.Mounts = []*api.Mount{{Target: "/x"}} }, true},
		{"edition", "newer", func(s *api.TaskSpec) { s.Edition = 6 }, true},
		{"templates", "on", func(s *api.TaskSpec) { s.Templates = true }, true},
		{"log_forward", "the journal", func(s *api.TaskSpec) { s.LogForward = &api.LogForward{Destination: "journald"} }, true},
		{"logs", "more files", func(s *api.TaskSpec) { s.Logs = &api.LogLimits{Files: 9} }, true},
		{"service_labels", "one that no placeholder uses", func(s *api.TaskSpec) { s.ServiceLabels = map[string]string{"a": "b"} }, false},
		{"identity", "one without settings", func(s *api.TaskSpec) { s.Identity = &api.TaskIdentity{} }, true},
		{"makes", "a secret", func(s *api.TaskSpec) { s.Makes = &api.Making{Secrets: []string{"pw"}} }, true},
		{"reload_command", "a command", func(s *api.TaskSpec) { s.ReloadCommand = []string{"CMD", "true"} }, true},
		{"timeout_ns", "a limit", func(s *api.TaskSpec) { s.TimeoutNs = 9 }, true},
		{"exclusive", "on", func(s *api.TaskSpec) { s.Exclusive = true }, true},
		{"lease_ns", "a lease", func(s *api.TaskSpec) { s.LeaseNs = 9 }, true},
		{"health", "one", func(s *api.TaskSpec) { s.Health = &api.HealthCheck{Retries: 9} }, true},
		{"network", "none", func(s *api.TaskSpec) { s.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_NONE} }, true},
	}
	own := base()
	own.Network = attached("a", "b")
	for name, row := range map[string]struct {
		in   *api.TaskNetwork
		want bool
	}{"the same": {attached("a", "b"), false}, "another order": {attached("b", "a"), false}, "one less": {attached("a"), true}, "another": {attached("a", "c"), true}} {
		s := base()
		s.Network = row.in
		if len(row.in.Networks) > 0 {
			row.in.Networks[0].Aliases = []string{"x"} // aliases must not count as a change
		}
		if api.Changed(s, own) != row.want || api.Changed(own, s) != row.want {
			t.Errorf("networks, %s: Changed() = %v, want %v", name, api.Changed(s, own), row.want)
		}
	}
	old, written := &api.TaskSpec{Image: "host"}, &api.TaskSpec{Image: "host", Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST}}
	if api.Changed(written, old) {
		t.Error("setting the host network explicitly for the image host counts as a change")
	}
	seen := map[string]bool{}
	for _, row := range rows {
		seen[row.field] = true
		s := base()
		row.change(s)
		if got := api.Changed(s, base()); got != row.want {
			t.Errorf("%s, %s: Changed() = %v, want %v", row.field, row.name, got, row.want)
		}
		if got := api.Changed(base(), s); got != row.want {
			t.Errorf("%s, %s: Changed() the other way round = %v, want %v", row.field, row.name, got, row.want)
		}
	}
	fields := base().ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if name := string(fields.Get(i).Name()); !seen[name] {
			t.Errorf("does field %s count as a change? It has no row", name)
		}
	}
	empty := base()
	empty.Resources, empty.Labels, empty.Env = &api.Resources{}, map[string]string{}, []string{}
	none := base()
	none.Resources, none.Labels, none.Env = nil, nil, nil
	if api.Changed(empty, none) {
		t.Error("an empty field and an absent field count as different")
	}
}

func TestResolve(t *testing.T) {
	current := func(id string) uint64 { return map[string]uint64{"s1": 7, "s2": 9}[id] }
	s := base()
	if api.Resolve(s, current) != s {
		t.Error("Resolve copied a spec whose references are all pinned")
	}
	s.Secrets[1].Version = 0
	s.Configs = []*api.SecretReference{{SecretId: "s1"}}
	before := proto.CloneOf(s)
	got := api.Resolve(s, current)
	if v := []uint64{got.Secrets[0].Version, got.Secrets[1].Version, got.Configs[0].Version}; v[0] != 3 || v[1] != 9 || v[2] != 7 {
		t.Errorf("versions = %v, want the pinned 3 and the current 9 and 7", v)
	}
	if !proto.Equal(s, before) {
		t.Error("the service's own spec was changed")
	}
}

// A task counts as updated if it is meant to run, has its secret's current version, and is on a
// node that fits. A service whose only task is updated and runs has a complete rollout.
func TestRolloutOf(t *testing.T) {
	const running, shutdown = api.TaskState_TASK_RUNNING, api.TaskState_TASK_SHUTDOWN
	s := &api.Service{Id: "web", Spec: &api.ServiceSpec{Replicas: 6, Task: base()}}
	s.Spec.Task.Secrets[0].Version, s.Spec.Task.Restart = 0, api.RestartCondition_RESTART_ON_FAILURE
	task := func(version uint64, state, desired api.TaskState) *api.Task {
		x := &api.Task{ServiceId: "web", NodeId: "n", DesiredState: desired, Status: &api.TaskStatus{State: state}, Spec: base()}
		x.Spec.Secrets[0].Version = version
		return x
	}
	tasks := []*api.Task{
		task(4, running, running), task(4, api.TaskState_TASK_STARTING, running), task(4, api.TaskState_TASK_COMPLETE, running), task(4, api.TaskState_TASK_FAILED, running),
		task(3, running, running), task(3, api.TaskState_TASK_PENDING, running), task(4, running, shutdown),
	}
	current := func(string) uint64 { return 4 }
	got := api.RolloutOf(s, slices.Values(tasks), current, nil)
	if want := (&api.Rollout{Total: 6, Updated: 4, Running: 2, Done: 2}); !proto.Equal(got, want) || got.Complete() {
		t.Errorf("RolloutOf() = %+v, want %+v", got, want)
	}
	got = api.RolloutOf(s, slices.Values(tasks[:1]), current, func(*api.Task) bool { return false })
	if want := (&api.Rollout{Total: 6, Running: 1}); !proto.Equal(got, want) {
		t.Errorf("on nodes that do not fit: RolloutOf() = %+v, want %+v", got, want)
	}
	s.Spec.Replicas = 1
	if !api.RolloutOf(s, slices.Values(tasks[:1]), current, nil).Complete() {
		t.Error("Complete() = false for a service whose only task is up to date")
	}
}

package api_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// TestRefreshed checks that a new version of a secret that is updated in place reaches a running
// task and does not cause the task to be replaced.
func TestRefreshed(t *testing.T) {
	inPlace := func(signal string, versions ...uint64) *api.TaskSpec {
		s := base()
		s.Configs = []*api.SecretReference{{SecretId: "c1", SecretName: "c", Target: "/c"}}
		for i, r := range s.Files() {
			r.Version, r.OnChange, r.Signal = versions[i], api.OnChange_ON_CHANGE_SIGNAL, signal
		}
		return s
	}
	old := inPlace("SIGHUP", 1, 1, 1)
	for name, row := range map[string]struct {
		want                     *api.TaskSpec
		changed, behind, may, no bool
	}{
		"the same":       {want: inPlace("SIGHUP", 1, 1, 1), may: true, no: true},
		"newer":          {want: inPlace("SIGHUP", 1, 3, 2), behind: true, may: true},
		"another signal": {want: inPlace("SIGUSR1", 1, 1, 1), may: true},
		"older":          {want: inPlace("SIGHUP", 1, 0, 1), behind: true},
	} {
		got := api.Refreshed(row.want, old)
		if !proto.Equal(got, row.want) || (got == old) != row.no {
			t.Errorf("%s: Refreshed() = %v, want %v", name, got, row.want)
		}
		if c, b, m := api.Changed(row.want, old), api.Behind(row.want, old), api.MayRefresh(old, row.want); c != row.changed || b != row.behind || m != row.may {
			t.Errorf("%s: Changed() = %v, Behind() = %v, MayRefresh() = %v, want %v, %v, %v", name, c, b, m, row.changed, row.behind, row.may)
		}
	}
	another := inPlace("SIGHUP", 2, 1, 1)
	slices.Reverse(another.Secrets)
	if got := api.Refreshed(another, old); api.Changed(another, old) || got.Secrets[0].SecretId != "s1" || got.Secrets[0].Version != 2 {
		t.Errorf("in another order: Refreshed() = %v", got)
	}
	restart := inPlace("", 2, 1, 1)
	for _, r := range restart.Files() {
		r.OnChange = api.OnChange_ON_CHANGE_UNSPECIFIED
	}
	if !api.Changed(restart, old) || api.MayRefresh(old, restart) {
		t.Error("a new version of a secret that is not replaced in place reaches a running task")
	}
	other := inPlace("SIGHUP", 2, 1, 1)
	other.Image = "web"
	if api.MayRefresh(old, other) {
		t.Error("MayRefresh() = true for a spec with another image")
	}

	web := &api.Service{Spec: &api.ServiceSpec{Replicas: 1, Task: inPlace("SIGHUP", 1, 1, 1)}}
	web.Spec.Task.Secrets[0].Version = 0
	current := func(string) uint64 { return 2 }
	task := &api.Task{DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}, Spec: old}
	if api.RolloutOf(web, slices.Values([]*api.Task{task}), current, nil).Complete() {
		t.Error("Complete() = true for a service whose task has an old version of a secret")
	}
	task.Spec, task.Refreshes = inPlace("SIGHUP", 2, 1, 1), 1
	if api.RolloutOf(web, slices.Values([]*api.Task{task}), current, nil).Complete() {
		t.Error("a service is complete before the node has given its task the new version")
	}
	task.Status.Refreshes = 1
	if !api.RolloutOf(web, slices.Values([]*api.Task{task}), current, nil).Complete() {
		t.Error("a service is not complete although its task has the new version")
	}
}

// No node gives a new version to a task that has ended, so a completed job must not wait for one.
func TestAnEndedTaskAwaitsNoVersion(t *testing.T) {
	spec := func(version uint64) *api.TaskSpec {
		return &api.TaskSpec{Configs: []*api.SecretReference{{SecretId: "c1", Version: version, OnChange: api.OnChange_ON_CHANGE_NONE}}}
	}
	for state, want := range map[api.TaskState]bool{api.TaskState_TASK_RUNNING: true, api.TaskState_TASK_COMPLETE: false} {
		if got := api.Outdated(spec(2))(&api.Task{Spec: spec(1), Status: &api.TaskStatus{State: state}}); got != want {
			t.Errorf("Outdated(a task that is %s) = %t, want %t", state.Word(), got, want)
		}
	}
}

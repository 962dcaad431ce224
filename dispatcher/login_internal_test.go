package dispatcher

import (
	"testing"

	"warden"
	"warden/api"
)

// A node has the login for a registry while it gets an image of it, and a login that is gone keeps
// no task from it.
func TestLoginIsForThePull(t *testing.T) {
	login := version{"l", 1}
	v := &fakeView{nodes: map[string]*api.Node{"n": {Id: "n", Zone: "a", Description: &api.NodeDescription{ApplyVersion: warden.ApplyVersion}}}, zones: map[string]bool{"a": true, "b": true},
		secrets:  map[string]*api.Secret{"l": {Id: "l", Login: &api.RegistryLogin{Registry: "registry.example"}}},
		versions: map[version]*api.SecretVersion{login: {SizeBytes: 9}},
		tasks: []*api.Task{{Id: "t", NodeId: "n", DesiredState: api.TaskState_TASK_RUNNING, Spec: &api.TaskSpec{Zone: "a"},
			Login: &api.SecretReference{SecretId: "l", Version: 1}}}}
	look := func(state api.TaskState) (assignment, bool) {
		v.tasks[0].Status = &api.TaskStatus{State: state}
		want, refused := wanted(v, "n", "a", nil)
		if len(refused) > 0 || want.tasks["t"] == nil {
			t.Fatalf("the task is refused: %v", refused)
		}
		_, has := want.secrets[login]
		return want, has
	}
	have, has := look(api.TaskState_TASK_PREPARING)
	if c := diff(newHolding(), have, 1000); !has || len(c.addSecrets) != 1 {
		t.Errorf("a node that gets the image is sent %v", c.addSecrets)
	}
	want, has := look(api.TaskState_TASK_RUNNING)
	if c := diff(held(have), want, 1000); has || len(c.dropSecrets) != 1 || len(c.addTasks)+len(c.addSecrets) != 0 {
		t.Errorf("once the task runs, the node is sent %+v, want that it drops the login", c)
	}
	if c := diff(newHolding(), want, 1000); len(c.addSecrets) != 0 || len(c.addTasks) != 1 {
		t.Errorf("a new session with a node whose task runs sends %+v", c)
	}
	v.secrets["l"].Zones = []string{"b"}
	if _, has := look(api.TaskState_TASK_PREPARING); has {
		t.Error("a login enters another zone")
	}
	delete(v.secrets, "l")
	if _, has := look(api.TaskState_TASK_PREPARING); has {
		t.Error("a login is there after its removal")
	}
}

// The node of a running task has the login for the task's next image as long as it is asked to
// pull that image.
func TestLoginIsForTheNextImage(t *testing.T) {
	login, description := version{"l", 1}, &api.NodeDescription{ApplyVersion: warden.ApplyVersion}
	v := &fakeView{nodes: map[string]*api.Node{"n": {Id: "n", Zone: "a", Description: description}}, zones: map[string]bool{"a": true},
		secrets:  map[string]*api.Secret{"l": {Id: "l", Login: &api.RegistryLogin{Registry: "registry.example"}}},
		versions: map[version]*api.SecretVersion{login: {SizeBytes: 9}}}
	with := func(next *api.NextImage) assignment {
		v.tasks = []*api.Task{{Id: "t", NodeId: "n", DesiredState: api.TaskState_TASK_RUNNING, Spec: &api.TaskSpec{Zone: "a"},
			Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}, NextImage: next}}
		want, _ := wanted(v, "n", "a", nil)
		return want
	}
	request := &api.NextImage{Image: "registry.example/web", Login: &api.SecretReference{SecretId: "l", Version: 1}}
	idle, asked := with(nil), with(request)
	if c := diff(held(idle), asked, 1000); len(c.addSecrets) != 1 || len(c.addTasks) != 1 {
		t.Errorf("a request sends %+v, want the login and the task", c)
	}
	if c := diff(held(asked), idle, 1000); len(c.dropSecrets) != 1 || len(c.addTasks) != 1 {
		t.Errorf("the end of a request sends %+v, want the task, and that the node drops the login", c)
	}
}

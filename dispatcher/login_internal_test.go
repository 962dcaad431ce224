package dispatcher

import (
	"testing"

	"warden"
	"warden/api"
)

// loginView has one node, and one login.
type loginView struct {
	node  *api.Node
	login *api.Secret
}

func (v loginView) Node(string) *api.Node { return v.node }
func (v loginView) Logins(registry string) []*api.Secret {
	if v.login.GetLogin().GetRegistry() == registry {
		return []*api.Secret{v.login}
	}
	return nil
}

// A task that fails before it runs on a node that is too old for the login says so.
func TestOlderNodeExplainsItsPull(t *testing.T) {
	const note = "denied (the node's Warden is too old for the login for registry registry.example: upgrade the node)"
	for _, c := range []struct {
		image, want string
		version     uint32
		before, now api.TaskState
		zones       []string
	}{
		{"registry.example/web", note, 3, api.TaskState_TASK_PREPARING, api.TaskState_TASK_FAILED, nil},
		{"registry.example/web", note, 3, api.TaskState_TASK_PREPARING, api.TaskState_TASK_REJECTED, []string{"a"}},
		{"registry.example/web", "denied", 3, api.TaskState_TASK_PREPARING, api.TaskState_TASK_FAILED, []string{"b"}},
		{"registry.example/web", "denied", 4, api.TaskState_TASK_PREPARING, api.TaskState_TASK_FAILED, nil},
		{"registry.example/web", "denied", 3, api.TaskState_TASK_RUNNING, api.TaskState_TASK_FAILED, nil},
		{"registry.example/web", "denied", 3, api.TaskState_TASK_PREPARING, api.TaskState_TASK_SHUTDOWN, nil},
		{"other.example/web", "denied", 3, api.TaskState_TASK_PREPARING, api.TaskState_TASK_FAILED, nil},
		{"host", "denied", 3, api.TaskState_TASK_PREPARING, api.TaskState_TASK_FAILED, nil},
	} {
		v := loginView{&api.Node{Id: "n", Zone: "a", Description: &api.NodeDescription{ApplyVersion: c.version}},
			&api.Secret{Zones: c.zones, CurrentVersion: 1, Login: &api.RegistryLogin{Registry: "registry.example"}}}
		status := &api.TaskStatus{State: c.now, Error: "denied"}
		explainPull(v, &api.Task{NodeId: "n", Spec: &api.TaskSpec{Image: c.image}, Status: &api.TaskStatus{State: c.before}}, status)
		if status.Error != c.want {
			t.Errorf("%+v: the error is %q", c, status.Error)
		}
	}
}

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
	v.nodes["n"].Description.ApplyVersion = warden.ContainersVersion - 1
	if _, has := look(api.TaskState_TASK_PREPARING); has {
		t.Error("a node that is too old for the login gets it")
	}
	v.nodes["n"].Description.ApplyVersion = warden.ApplyVersion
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
	description.ApplyVersion = warden.PullVersion - 1
	if got := with(request).secrets; len(got) > 0 {
		t.Errorf("a node that has gone back to an older release gets %v", got)
	}
}

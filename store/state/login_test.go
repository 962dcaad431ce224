package state_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
	"warden/taskspec"
)

// TestLogins checks that a task gets the login for its image's registry when it is placed, and that
// no service can mount a login as a file.
func TestLogins(t *testing.T) {
	w := newWorld(t)
	const registry = "registry.example:5000"
	s := storetest.Secret(taskspec.LoginName(registry), "default")
	s.Login = &api.RegistryLogin{Registry: registry, User: "ci"}
	w.ok(store.Put(s, 0), store.Put(storetest.SecretVersion(s, 1), 0))
	if got := w.s.View().Login(registry); got.GetId() != s.Id {
		t.Errorf("Login(%s) = %v", registry, got)
	}
	place := func(image string) *api.Task {
		t.Helper()
		service := storetest.Service("s"+warden.NewID()[:8], "default")
		service.Spec.Task.Image = image
		task := storetest.Task(service, 1)
		// ignored, because only the rules set this field
		task.Login = &api.SecretReference{SecretId: w.open.Id, Version: 1}
		w.ok(store.Put(service, 0))
		w.ok(store.Put(task, 0))
		w.ok(put(w.s.View().Task(task.Id), func(t *api.Task) {
			t.NodeId, t.Status = w.worker.Id, &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED}
		}))
		return w.s.View().Task(task.Id)
	}
	if l := place(registry + "/web:1").GetLogin(); l.GetSecretId() != s.Id || l.GetVersion() != 1 {
		t.Errorf("a task with an image of the registry has the login %v", l)
	}
	if w.s.View().Object(api.Kind_KIND_EXPOSURE, state.ExposureID(w.worker.Id, s.Id, 1)) == nil {
		t.Error("nobody knows that the node has the password")
	}
	for _, image := range []string{"registry.example/web", "web", "host", "oci:/web"} {
		if l := place(image).GetLogin(); l != nil {
			t.Errorf("a task with the image %s has the login %v", image, l)
		}
	}

	wrong := func(what string, o ...*api.Operation) {
		t.Helper()
		if r := w.apply(o...); r.Code != string(warden.CodeInvalid) {
			t.Errorf("%s = %s [%s], want %s", what, r.Text, r.Code, warden.CodeInvalid)
		}
	}
	thief := storetest.Service("thief", "default", &api.SecretReference{SecretId: s.Id, SecretName: s.Name, Target: "x", Mode: 0o400})
	wrong("a service with the login as a file", store.Put(thief, 0))
	wrong("a secret that becomes a login", put(w.s.View().Secret(w.open.Id), func(s *api.Secret) { s.Login = &api.RegistryLogin{Registry: "a.example"} }))
	wrong("a login that becomes a secret", put(w.s.View().Secret(s.Id), func(s *api.Secret) { s.Login = nil }))
	wrong("a login that becomes that for another registry", put(w.s.View().Secret(s.Id), func(s *api.Secret) { s.Login.Registry = "a.example" }))
	w.ok(put(w.s.View().Secret(s.Id), func(s *api.Secret) { s.CurrentVersion = 2 }), store.Put(storetest.SecretVersion(s, 2), 0), remove(w.s.View().SecretVersion(s.Id, 1)))
	// allowed even while tasks that used the login are running
	w.ok(remove(w.s.View().Secret(s.Id)))
}

// logIn returns the operations that create the login for the registry, or replace its password.
func logIn(w *world, registry string) ops {
	s := w.s.View().Login(registry)
	if s == nil {
		s = storetest.Secret(taskspec.LoginName(registry))
		s.Login = &api.RegistryLogin{Registry: registry, User: "ci"}
		return ops{store.Put(s, 0), store.Put(storetest.SecretVersion(s, 1), 0)}
	}
	next := api.Clone(s)
	next.CurrentVersion++
	return ops{store.Put(next, s.Meta.Version), store.Put(storetest.SecretVersion(next, next.CurrentVersion), 0), remove(w.s.View().SecretVersion(s.Id, s.CurrentVersion))}
}

// TestOlderNodesGetNoLogin checks that a node whose version does not support logins gets no
// password.
func TestOlderNodesGetNoLogin(t *testing.T) {
	w := newWorld(t)
	const registry = "registry.example"
	w.ok(logIn(w, registry)...)
	w.ok(put(w.s.View().Node(w.worker.Id), func(n *api.Node) { n.Description.ApplyVersion = warden.ContainersVersion - 1 }))
	service := storetest.Service("new", "default")
	service.Spec.Task.Image = registry + "/web"
	task := storetest.Task(service, 1)
	w.ok(store.Put(service, 0))
	w.ok(store.Put(task, 0))
	w.ok(store.Put(storetest.Placed(task, w.worker.Id), 1))
	if l := w.s.View().Task(task.Id).GetLogin(); l != nil {
		t.Errorf("its task has the login %v", l)
	}
	if e := w.s.View().Object(api.Kind_KIND_EXPOSURE, state.ExposureID(w.worker.Id, w.s.View().Login(registry).Id, 1)); e != nil {
		t.Errorf("it counts as knowing the password: %v", e)
	}
}

// TestExposuresOfLoginsAreBounded checks that frequently replaced passwords leave only one exposure
// per node, even with a logout before each new password. The exposure to a compromised node must be
// kept.
func TestExposuresOfLoginsAreBounded(t *testing.T) {
	w := newWorld(t)
	const registry, logins = "registry.example", 10 * warden.SecretVersionsMax
	service := storetest.Service("new", "default")
	service.Spec.Task.Image = registry + "/web"
	w.ok(store.Put(service, 0))
	known := func() (all []*api.Exposure) {
		for _, e := range w.s.View().ExposuresByNode(w.worker.Id) {
			if e.Registry == registry {
				all = append(all, e)
			}
		}
		return all
	}
	var first *api.Exposure
	for n := range logins {
		if n%10 == 9 {
			w.ok(remove(w.s.View().Login(registry)))
		}
		w.ok(logIn(w, registry)...)
		task := storetest.Task(service, 1)
		w.ok(store.Put(task, 0))
		w.ok(store.Put(storetest.Placed(task, w.worker.Id), 1))
		if first == nil {
			first = known()[0]
		}
		ended := api.Clone(w.s.View().Task(task.Id))
		ended.Status = &api.TaskStatus{State: api.TaskState_TASK_FAILED}
		w.ok(store.Put(ended, ended.Meta.Version))
		w.ok(remove(w.s.View().Task(task.Id)))
	}
	all := known()
	if len(all) != 1 || all[0].Older != logins-1 || all[0].FirstNs != first.FirstNs || all[0].FirstTaskId != first.FirstTaskId || all[0].Version != w.s.View().Login(registry).CurrentVersion {
		t.Fatalf("after %d passwords the node has the records %v, want one of the last, that counts the others and begins with %v", logins, all, first)
	}
	evict := func(compromised bool) {
		w.ok(store.Put(&api.Tombstone{Id: w.worker.Id, Hostname: w.worker.Hostname, Role: w.worker.Role, Zone: w.worker.Zone, Compromised: compromised, RemovedNs: 1}, 0), remove(w.s.View().Node(w.worker.Id)))
	}
	evict(true)
	w.ok(remove(w.s.View().Login(registry)))
	if all := known(); len(all) != 1 {
		t.Errorf("after the logout nobody knows that the compromised node had a password: %v", all)
	}
	storetest.CheckLaws(t, w.s.View())
}

// TestLoginNames checks that each registry maps to exactly one secret name, and that no two
// registries share a name.
func TestLoginNames(t *testing.T) {
	names := map[string]string{}
	for _, registry := range []string{"docker.io", "registry.example", "registry.example:5000", "127.0.0.1:5000", "[::1]:5000", "[1::]:5000", "[::1:5000]",
		strings.Repeat("a", 60) + ".example", strings.Repeat("a", 60) + ".example:5000", "123456789012.dkr.ecr.ap-southeast-2.amazonaws.com"} {
		name := taskspec.LoginName(registry)
		if host, err := taskspec.RegistryHost("https://" + strings.ToUpper(registry) + "/v2/ "); err != nil || host != registry {
			t.Errorf("RegistryHost of %s = %s, %v", registry, host, err)
		}
		if err := warden.CheckName("secret", name); err != nil || names[name] != "" {
			t.Errorf("LoginName(%s) = %s, %v, which %s has", registry, name, err, names[name])
		}
		names[name] = registry
	}
}

package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
)

// A registry login replaces the previous one, and serves to resolve the digests of images. It
// cannot be used as an ordinary secret.
func TestLogIn(t *testing.T) {
	t.Parallel()
	const password = "canary-of-the-registry"
	w := newWorld(t)
	var answer error
	w.config.LogIn = func(_ context.Context, registry string, c sensitive.Login) error {
		if registry != "registry.example" || c.Password.Len() == 0 {
			t.Errorf("LogIn(%s, %v)", registry, c)
		}
		return answer
	}
	with := ""
	w.config.Resolve = func(_ context.Context, ref string, c sensitive.Login) (string, []string, error) {
		with = c.User + ":"
		_ = c.Password.Use(func(b []byte) error { with += string(b); return nil })
		return ref, nil, nil
	}
	w.Server = control.New(w.config)
	in := func(user, secret string, zones ...string) (*api.ChangeReply, error) {
		reply, err := call(t.Context(), w.Server, "LogIn", &api.LogInRequest{Registry: "https://Registry.example/v1/", User: user, Data: []byte(secret), Zones: zones})
		r, _ := reply.(*api.ChangeReply)
		return r, err
	}
	for _, c := range []struct{ user, password, zone string }{{"", password, ""}, {"a:b", password, ""}, {"ci", "", ""}} {
		if _, err := in(c.user, c.password); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("LogIn as %q with a password of %d bytes = %v, want %s", c.user, len(c.password), err, warden.CodeInvalid)
		}
	}
	answer = warden.Errorf(warden.CodeDenied, "", "registry registry.example does not accept this user and password")
	_, err := in("ci", "wrong")
	wantError(t, "LogIn with a wrong password", err, warden.CodeDenied, "registry.example")
	answer = warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "it cannot be reached"), "check its name")
	first, err := in("old", "old", "pci")
	if err != nil || len(first.Warnings) != 1 || !strings.Contains(first.Warnings[0], "not checked: it cannot be reached (check its name)") {
		t.Fatalf("LogIn where the registry is away = %v, %v", first, err)
	}
	answer = nil
	second, err := in("ci", password)
	if err != nil || second.Id != first.Id || len(second.Warnings) != 0 {
		t.Fatalf("LogIn again = %v, %v, want the same secret", second, err)
	}
	v := w.store.View()
	if s := v.Login("registry.example"); s.GetLogin().GetUser() != "ci" || s.CurrentVersion != 2 || len(v.SecretVersions(s.Id)) != 1 || len(s.Zones) != 1 {
		t.Errorf("after two logins: %v with %d versions, want the second password alone, in the zone of before", s, len(v.SecretVersions(s.Id)))
	}
	for zone, want := range map[string]string{"pci": "ci:" + password, "default": ":"} {
		if do[*api.ResolveImageReply](t, w.Server, "ResolveImage", &api.ResolveImageRequest{Image: "registry.example/web", Zone: zone}); with != want {
			t.Errorf("in zone %s an image is looked for as %q, want %q", zone, with, want)
		}
	}
	// The same password again is no new one: a node that had it knows it.
	again, err := in("ci", password, "default", "pci")
	if s := w.store.View().Login("registry.example"); err != nil || again.Id != first.Id || s.CurrentVersion != 2 ||
		!slices.Equal(s.Zones, []string{"default", "pci"}) {
		t.Errorf("LogIn with the same password in another zone = %v, %v, which leaves %v", again, err, s)
	}
	_, err = in("ci", password, "pci")
	if err != nil {
		t.Fatal(err)
	}
	_, err = call(t.Context(), w.Server, "RotateSecret", &api.RotateSecretRequest{Reference: second.Id, Data: []byte("x")})
	wantError(t, "RotateSecret of a login", err, warden.CodeInvalid, "wardenctl registry login --username ci registry.example")
	_, err = call(t.Context(), w.Server, "CreateService", &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "thief", Replicas: 1,
		Task: &api.TaskSpec{Image: "host", Command: []string{"sh"}, Zone: "pci", Secrets: []*api.SecretReference{{SecretName: "registry.example", Target: "x"}}}}})
	wantError(t, "CreateService with a login as a file", err, warden.CodeInvalid, "it is the login for registry")
	_, err = call(t.Context(), w.Server, "CreateSecret", &api.CreateSecretRequest{Name: "registry.example", Data: []byte("x")})
	wantError(t, "CreateSecret with the name of a login", err, warden.CodeExists, "the login for registry registry.example has this name")
	if strings.Contains(w.log.String(), password) {
		t.Error("the password is in the log")
	}
}

// The removal of a compromised node names the registry password that the node had. Each later login
// for that registry warns too, even after a logout.
func TestLogInAfterACompromise(t *testing.T) {
	t.Parallel()
	node := worker("w9")
	w := newWorld(t, node)
	in := func() []string {
		return do[*api.ChangeReply](t, w.Server, "LogIn", &api.LogInRequest{Registry: "registry.example", User: "ci", Data: []byte("canary")}).Warnings
	}
	if warnings := in(); len(warnings) > 0 {
		t.Errorf("the first login warns %q", warnings)
	}
	do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "web", Replicas: 1, Task: &api.TaskSpec{Image: "registry.example/web"}}})
	task := storetest.Task(w.store.View().ServiceByName("web"), 1)
	storetest.Propose(t, w.store, store.Put(task, 0))
	storetest.Propose(t, w.store, store.Put(storetest.Placed(task, node.Id), 1))
	r := do[*api.RemoveNodeReply](t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: node.Id, Compromised: true})
	if len(r.Exposures) != 1 || r.Exposures[0].Registry != "registry.example" || len(r.Todo) != 1 || !strings.Contains(r.Todo[0], "change the password for registry registry.example, ") {
		t.Errorf("RemoveNode of a node that had a password = %v", r)
	}
	for _, what := range []string{"with the same password", "after a logout"} {
		if warnings := in(); len(warnings) != 1 || !strings.Contains(warnings[0], "w9") {
			t.Errorf("a login %s warns %q, want that w9 had a password", what, warnings)
		}
		do[*api.ChangeReply](t, w.Server, "RemoveSecret", &api.ReferenceRequest{Reference: w.store.View().Login("registry.example").Id})
	}
}

package control_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
)

func loginMaker(name string) *api.ServiceSpec {
	return makerSpec(func(s *api.ServiceSpec) { s.Task.Makes = &api.Making{Secrets: []string{name}} })
}

func TestAJobMakesTheLoginOfItsZone(t *testing.T) {
	for why, c := range map[string]struct {
		makes   string
		earlier [][]string // the zones of each earlier login
	}{
		"no login yet":            {"https://registry.example", nil},
		"a port":                  {"registry.example:5000", nil},
		"a port and a login":      {"registry.example:5000", [][]string{{"pci"}}},
		"a hidden zone was first": {"registry.example", [][]string{{"default"}}},
		"the second login":        {"registry.example", [][]string{{"default"}, {"pci"}}},
		"a login without zones":   {"registry.example", [][]string{nil}},
	} {
		t.Run(why, func(t *testing.T) {
			w, host := newRenewing(t), strings.TrimPrefix(c.makes, "https://")
			for i, zones := range c.earlier {
				w.must("ada", "LogIn", &api.LogInRequest{Registry: host, User: fmt.Sprint("old", i), Data: []byte("x"), Zones: zones})
			}
			user := func(zone string) string {
				return api.LoginOfZone(w.store.View().Logins(host), zone).GetLogin().GetUser()
			}
			own, other := user("pci"), user("default")
			w.create(loginMaker(c.makes))
			task := w.wantNext("")
			name := task.Spec.Makes.Secrets[0]
			if file := task.Spec.Makes.File(name); file != host || user("pci") != own {
				t.Errorf("before the first round, the file is %q and the zone pulls as %q, want %q and %q", file, user("pci"), host, own)
			}
			w.end(task, api.TaskState_TASK_COMPLETE, name+"=robot:token")
			if user("pci") != "robot" || user("default") != other {
				t.Errorf("the zones pull as %q and %q, want robot and %q", user("pci"), user("default"), other)
			}
			w.must("dana", "UpdateService", &api.UpdateServiceRequest{Reference: "job", Version: 1, Spec: loginMaker(c.makes)})
			if got := w.store.View().ServiceByName("job").Meta.Version; got != 1 {
				t.Errorf("the same spec gives the job version %d, want 1", got)
			}
			for _, ref := range []string{host, c.makes, host + "/pci"} {
				w.must("dana", "RotateSecret", &api.RotateSecretRequest{Reference: ref, Job: &api.RoundOptions{}})
			}
		})
	}
}

func TestWhichLoginsCannotBeMade(t *testing.T) {
	w := newRenewing(t)
	create := func(who, name string) error {
		_, err := callAs(t.Context(), w.Server, who, "CreateService", &api.CreateServiceRequest{Spec: loginMaker(name)})
		return err
	}
	w.must("ada", "LogIn", &api.LogInRequest{Registry: "shared.example", User: "ci", Data: []byte("x"), Zones: []string{"lab", "pci"}})
	wantError(t, "a login of two zones", create("ada", "https://shared.example"), warden.CodeWrongZone, "serves several zones")
	wantError(t, "an empty host", create("ada", "https://"), warden.CodeInvalid)
	wantError(t, "a viewer's job", create("vic", "https://registry.example"), warden.CodeDenied)
}

func TestAnOrdinarySecretWithTheNameOfARegistryIsReported(t *testing.T) {
	w := newRenewing(t)
	spec := loginMaker("registry.example")
	spec.Task.Makes.Secrets = append(spec.Task.Makes.Secrets, "tls.key")
	const hint = "--makes-add https://registry.example job"
	reply := do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: spec})
	if len(reply.Warnings) != 1 || !strings.Contains(reply.Warnings[0], hint) {
		t.Errorf("the warnings are %q, want one with %q", reply.Warnings, hint)
	}
	w.create(&api.ServiceSpec{Name: "app", Task: &api.TaskSpec{Image: "registry.example/app", Zone: "pci"}})
	w.wantStatus(hint)
}

package control_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/control"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
)

const sharedRegistry = "registry.example"

// loginOf returns the request of a user, whose password is the user's name with the suffix.
func loginOf(user, suffix string, zones ...string) *api.LogInRequest {
	return &api.LogInRequest{Registry: sharedRegistry, User: user, Data: []byte(user + suffix), Zones: zones}
}

// passwords returns the passwords with which the zones default, lab and pci ask the registry.
func (w *world) passwords(t *testing.T) string {
	var got []string
	config := w.config
	config.Resolve = func(_ context.Context, ref string, c sensitive.Login) (string, []string, error) {
		password := "-"
		if c.User != "" {
			c.Password.Use(func(b []byte) error { password = string(b); return nil })
		}
		got = append(got, password)
		return ref, nil, nil
	}
	for _, zone := range []string{"default", "lab", "pci"} {
		do[*api.ResolveImageReply](t, control.New(config), "ResolveImage", &api.ResolveImageRequest{Image: sharedRegistry + "/web", Zone: zone})
	}
	return strings.Join(got, " ")
}

func TestOneLoginForEachRegistryAndZone(t *testing.T) {
	t.Parallel()
	everywhere := loginOf("all", "1")
	everywhere.AllZones = true
	type step struct {
		who           string
		r             *api.LogInRequest
		want, message string
	}
	for name, steps := range map[string][]step{
		"an admin inherits no zones of a deployer": {
			{"dana", loginOf("dana", "1"), "- - dana1", ""},
			{"ada", loginOf("ada", "1"), "ada1 ada1 dana1", "the login of user dana stays in zone pci"},
			{"ada", loginOf("ada", "2"), "ada2 ada2 dana1", ""},
			{"dana", loginOf("dana", "2"), "ada2 ada2 dana2", ""},
		},
		"an admin takes no login away": {
			{"dana", loginOf("dana", "1"), "- - dana1", ""},
			{"ada", loginOf("ada", "1", "lab"), "- ada1 dana1", ""},
			{"ada", loginOf("ada", "2"), "- ada2 dana1", ""},
			{"ada", everywhere, "all1 ada2 dana1", ""},
			{"ada", loginOf("ada", "3"), "all1 ada3 dana1", ""},
			{"ada", loginOf("ada", "4", "lab", "pci"), "all1 ada4 ada4", "the other zones keep the login of user all"},
		},
		"a deployer who replaces a password owns the login": {
			{"ada", loginOf("ci", "1", "pci"), "- - ci1", ""},
			{"dana", loginOf("ci", "2"), "- - ci2", ""},
			{"ada", loginOf("ci", "3"), "- - ci2", "a deployer has stored the login of user ci for zone pci"},
			{"ada", loginOf("ada", "1", "lab"), "- ada1 ci2", ""},
			{"ada", loginOf("ci", "3"), "- ada1 ci2", "[wrong-zone]"},
			{"ada", loginOf("ci", "3", "pci"), "- ada1 ci3", ""},
		},
		"a deployer who adds a zone owns the login": {
			{"ada", loginOf("ci", "1", "lab"), "- ci1 -", ""},
			{"dora", loginOf("ci", "1", "lab", "pci"), "- ci1 ci1", ""},
			{"ada", loginOf("ci", "2"), "- ci1 ci1", "[wrong-zone]"},
		},
		"a login of several zones": {
			{"ada", loginOf("ada", "1", "lab", "pci"), "- ada1 ada1", ""},
			{"dana", loginOf("dana", "1"), "- ada1 ada1", "[denied]"},
			{"dora", loginOf("dora", "1", "pci"), "- ada1 dora1", "the login of user ada stays in zone lab"},
			{"ada", loginOf("ada", "1", "default"), "ada1 ada1 dora1", ""},
			{"ada", loginOf("ada", "2"), "ada1 ada1 dora1", "several logins"},
			{"dana", everywhere, "ada1 ada1 dora1", "[denied]"},
		},
		"the same password with fewer zones": {
			{"ada", loginOf("ada", "1"), "ada1 ada1 ada1", ""},
			{"ada", loginOf("ada", "1", "lab", "pci"), "- ada1 ada1", "is limited to the zones lab, pci"},
			{"ada", loginOf("ada", "1", "pci"), "- - ada1", "taken away from zone lab"},
			{"dora", loginOf("dora", "1"), "- - dora1", "the password goes to zone pci"},
		},
	} {
		w := newStaffed(t)
		for i, s := range steps {
			reply, err := callAs(t.Context(), w.Server, s.who, "LogIn", s.r)
			said := fmt.Sprintf("%v [%s] %v", err, warden.CodeOf(err), reply)
			if got := w.passwords(t); got != s.want || !strings.Contains(said, s.message) || err != nil && s.message == "" {
				t.Errorf("%s, step %d: the zones have %q after %s, want %q after %q", name, i+1, got, said, s.want, s.message)
			}
		}
	}
}

// A login from before the upgrade has no author. It keeps working, and a job can keep renewing it.
func TestLoginsOfAnOlderCluster(t *testing.T) {
	t.Parallel()
	dana := &api.Operator{Id: staffID("dana"), Meta: &api.Meta{Version: 1}, Name: "dana", Grants: typedGrants("deployer:pci")}
	w := newWorldOf(t, warden.ZoneLoginsVersion-1, storetest.Zone("lab"), dana)
	do[*api.ChangeReply](t, w.Server, "LogIn", loginOf("ci", "1", "pci"))
	c := api.Clone(w.store.View().Cluster())
	c.ApplyVersion = warden.ApplyVersion
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	_, err := call(t.Context(), w.Server, "LogIn", loginOf("root", "1"))
	wantError(t, "LogIn of another user", err, warden.CodeWrongZone, "a deployer may have stored")
	renewed := do[*api.ChangeReply](t, w.Server, "LogIn", loginOf("ci", "2"))
	if got := w.passwords(t); got != "- - ci2" || len(renewed.Warnings) != 1 {
		t.Errorf("a renewal leaves %q with the warnings %q, want the old zone and a warning", got, renewed.Warnings)
	}
}

// A task gets its zone's login, and a deployer cannot trade that login for an admin's.
func TestALogoutOpensNoOtherLogin(t *testing.T) {
	t.Parallel()
	w := newStaffed(t)
	w.must("ada", "LogIn", loginOf("ada", "1"))
	own := w.must("dana", "LogIn", loginOf("dana", "1")).(*api.ChangeReply)
	id := w.must("dana", "CreateService", task(func(t *api.TaskSpec) { t.Image = sharedRegistry + "/web" })).(*api.ChangeReply).Id
	v := w.store.View()
	first := storetest.Task(v.Service(id), 1)
	storetest.Propose(t, w.store, store.Put(first, 0))
	storetest.Propose(t, w.store, store.Put(storetest.Placed(first, v.Task(w.tasks["pci-web"]).NodeId), 1))
	if got := w.store.View().Task(first.Id).Login; got.GetSecretId() != own.Id {
		t.Errorf("the task has the login %v, want that of its zone", got)
	}
	_, err := callAs(t.Context(), w.Server, "ada", "RotateSecret", &api.RotateSecretRequest{Reference: own.Id, Data: []byte("new")})
	wantError(t, "RotateSecret of a zone's login", err, warden.CodeInvalid, "--username dana registry.example --zone pci`")
	_, err = callAs(t.Context(), w.Server, "dana", "RemoveSecret", &api.ReferenceRequest{Reference: own.Id})
	wantError(t, "a logout while a service needs the registry", err, warden.CodeDenied, "would then use the login without zones")
	w.must("dana", "RemoveService", &api.ReferenceRequest{Reference: id})
	w.must("dana", "RemoveSecret", &api.ReferenceRequest{Reference: own.Id})
}

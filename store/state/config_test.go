package state_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
)

// config returns a new config and the operations that create it.
func config(name string, data []byte, zones ...string) (*api.Secret, ops) {
	c := &api.Secret{Id: warden.NewID(), Name: name, Zones: zones, CurrentVersion: 1, Config: true}
	return c, ops{store.Put(c, 0), store.Put(content(c, 1, data), 0)}
}

func content(c *api.Secret, version uint64, data []byte) *api.SecretVersion {
	return &api.SecretVersion{Id: state.SecretVersionID(c.Id, version), SecretId: c.Id, Version: version, Data: data, SizeBytes: uint64(len(data)), Config: true}
}

// TestConfigs checks that a config of the maximum size fits into a command and survives a snapshot,
// and that the rules for secrets apply to configs.
func TestConfigs(t *testing.T) {
	w := newWorld(t)
	value := bytes.Repeat([]byte{0xff, 0}, warden.ConfigBytesMax/2)
	app, made := config("open", value, "default") // a secret has the same name
	w.ok(made...)
	serve := func(s *api.Service) {
		s.Spec.Task.Configs = []*api.SecretReference{{SecretId: app.Id, SecretName: "open", Target: "/etc/app"}}
	}
	w.ok(put(w.s.View().Service(w.web.Id), serve))
	w.ok(put(w.s.View().Config(app.Id), func(c *api.Secret) { c.CurrentVersion = 2 }), store.Put(content(app, 2, []byte("x")), 0))
	if st := w.s.View().Service(w.web.Id).GetUpdateStatus().GetState(); st != api.UpdateState_UPDATE_UPDATING {
		t.Errorf("after a new version the services that use the current version are %v", st)
	}
	again, err := state.Read(bytes.NewReader(w.snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	if v := again.View().ConfigVersion(app.Id, 1); !bytes.Equal(v.GetData(), value) {
		t.Errorf("a snapshot gives back %d bytes of %d", len(v.GetData()), len(value))
	}

	wrong := func(code warden.Code, what string, o ...*api.Operation) {
		t.Helper()
		if r := w.apply(o...); r.Code != string(code) {
			t.Errorf("%s = %s [%s], want %s", what, r.Text, r.Code, code)
		}
	}
	wrong(warden.CodeInUse, "removing a config that a service has", remove(w.s.View().Config(app.Id)))
	wrong(warden.CodeWrongZone, "a service of another zone", put(w.s.View().Service(w.vault.Id), serve))
	wrong(warden.CodeNotFound, "a secret as a config", put(w.s.View().Service(w.web.Id), func(s *api.Service) {
		s.Spec.Task.Configs = []*api.SecretReference{{SecretId: w.open.Id, SecretName: "open", Target: "/x"}}
	}))
	wrong(warden.CodeInvalid, "a config at the place of secrets", put(w.s.View().Service(w.web.Id), func(s *api.Service) {
		serve(s)
		s.Spec.Task.Configs[0].Target = "/run/secrets/x"
	}))
	_, large := config("large", append(value, 0))
	wrong(warden.CodeInvalid, "one byte too many", large...)
	mixed, o := config("mixed", value)
	o[0].GetPut().Object = &api.Object{Of: &api.Object_Secret{Secret: mixed}}
	wrong(warden.CodeInvalid, "a config among the secrets", o...)
	same, o := config("same", value)
	same.Id = w.open.Id
	wrong(warden.CodeInvalid, "a config with the ID of a secret", store.Put(same, 0), o[1])

	w = newWorldOf(t, 3)
	_, made = config("app", value)
	wrong(warden.CodeInvalid, "a config before apply version 4", made...)
}

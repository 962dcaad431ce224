package state_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
	"warden/taskspec"
)

// A recipe needs at least 64 bits, cannot belong to a template, and changes only with a new version
// of the secret.
func TestRulesOfRecipes(t *testing.T) {
	w, secret := newWorld(t), storetest.Secret("db")
	wrong := func(part string, o ...*api.Operation) {
		t.Helper()
		if r := w.apply(o...); r.Code != string(warden.CodeInvalid) || !strings.Contains(r.Text, part) {
			t.Errorf("apply = %s [%s], want a refusal with %q", r.Text, r.Code, part)
		}
	}
	create := func(length uint32, driver string) []*api.Operation {
		s := api.Clone(secret)
		s.Recipe, s.TemplateDriver = &api.SecretRecipe{Length: length, Alphabet: "01"}, driver
		return []*api.Operation{store.Put(s, 0), store.Put(storetest.SecretVersion(s, 1), 0)}
	}
	wrong("could be guessed", create(63, "")...)
	wrong("cannot be generated", create(64, taskspec.TemplateDriver)...)
	w.ok(create(64, "")...)
	wrong("only with a new version", put(w.s.View().Secret(secret.Id), func(s *api.Secret) { s.Recipe = nil }))
	w.ok(put(w.s.View().Secret(secret.Id), func(s *api.Secret) { s.Recipe, s.CurrentVersion = nil, 2 }), store.Put(storetest.SecretVersion(secret, 2), 0))

	// An older manager accepts any recipe, because it does not know the field.
	newWorldOf(t, warden.GenerateVersion-1).ok(create(1, "")...)
}

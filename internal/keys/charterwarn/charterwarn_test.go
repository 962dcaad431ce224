package charterwarn_test

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/guard"
	"warden/internal/keys/charterwarn"
	"warden/test/guardtest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// OldKey names a secret whose newest version is sealed to a replaced key. It names an older version
// only if it does not name the secret.
func TestOldKey(t *testing.T) {
	z := guardtest.New(t, "pci")
	for _, name := range []string{"api", "api", "db", "db", "mail", "unseen", "web"} {
		z.Value(&api.ValueLine{Name: name}, "value")
	}
	z.Value(&api.ValueLine{Name: "site", Config: true}, "value")
	const replaced = "a replaced key"
	current := guard.KeyID(z.Charter.Rules().GetKey())
	keys := map[string]string{
		"api@1": replaced, "api@2": replaced, "db@1": replaced, "db@2": current,
		"mail@1": current, "site@1": replaced, "web@1": replaced,
	}
	got := charterwarn.OldKey(z.Charter, func(v *api.ValueLine) string { return keys[fmt.Sprintf("%s@%d", v.Name, v.Version)] })
	const newest, older = "knows them: api, web;", "can still get them: db@1;"
	if len(got) != 2 || !strings.Contains(got[0], newest) || !strings.Contains(got[1], older) {
		t.Errorf("OldKey() = %q, want one warning with %q and one with %q", got, newest, older)
	}
}

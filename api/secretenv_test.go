package api_test

import (
	"testing"

	"warden"
	"warden/api"
)

func withVariable(zone, name string) *api.TaskSpec {
	return &api.TaskSpec{Image: "app", Zone: zone, Secrets: []*api.SecretReference{{SecretName: "db", Target: "db", Env: name}}}
}

func TestAnotherVariableReplacesTasks(t *testing.T) {
	for name, want := range map[string]bool{"A": false, "B": true, "": true} {
		if got := api.Changed(withVariable("pci", name), withVariable("pci", "A")); got != want {
			t.Errorf("Changed() from the variable A to %q = %t, want %t", name, got, want)
		}
	}
}

func TestAZoneForbidsSecretVariables(t *testing.T) {
	policy, err := (&api.TaskPolicy{SecretEnvForbidden: true}).Normalized()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		version   uint32
		spec, had *api.TaskSpec
		allowed   bool
	}{
		{warden.SecretEnvVersion, withVariable("pci", ""), nil, true},
		{warden.SecretEnvVersion, withVariable("pci", "A"), nil, false},
		{warden.SecretEnvVersion, withVariable("pci", "A"), withVariable("pci", "A"), true},
		{warden.SecretEnvVersion, withVariable("pci", "B"), withVariable("pci", "A"), false},
		{warden.SecretEnvVersion, withVariable("pci", "A"), withVariable("default", "A"), false},
		{warden.SecretEnvVersion - 1, withVariable("pci", "A"), nil, true},
	} {
		if err := policy.CheckAt(c.version, c.spec, c.had); (err == nil) != c.allowed {
			t.Errorf("CheckAt(%d, %v, %v) = %v, want allowed %t", c.version, c.spec, c.had, err, c.allowed)
		}
	}
}

package api_test

import (
	"testing"

	"warden/api"
)

// After an eviction, the printed command must replace the stolen login and no other. The user name
// needs quotes, because a deployer chooses it and an admin pastes the command into a shell.
func TestRenewCommand(t *testing.T) {
	for want, login := range map[string]*api.Secret{
		"ci registry.example --zone lab --zone pci": {Login: &api.RegistryLogin{Registry: "registry.example", User: "ci"}, Zones: []string{"lab", "pci"}},
		"'robot$ci' registry.example":               {Login: &api.RegistryLogin{Registry: "registry.example", User: "robot$ci"}},
	} {
		if got, want := login.RenewCommand(), "wardenctl registry login --username "+want; got != want {
			t.Errorf("RenewCommand(%v) = %q, want %q", login, got, want)
		}
	}
}

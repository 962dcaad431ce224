package main

import (
	"testing"

	"warden/api"
)

// After an eviction, the printed command must replace the stolen login and no other.
func TestRenewCommandNamesTheZones(t *testing.T) {
	login := &api.Secret{Login: &api.RegistryLogin{Registry: "registry.example", User: "ci"}, Zones: []string{"lab", "pci"}}
	if got, want := renewCommand(login), "wardenctl registry login --username ci registry.example --zone lab --zone pci"; got != want {
		t.Errorf("renewCommand(%v) = %q, want %q", login, got, want)
	}
}

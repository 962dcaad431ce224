package audit

import (
	"os"
	"path/filepath"
	"testing"
	_ "unsafe" // for go:linkname
)

// system is the operating system whose folders package remote uses.
//
//go:linkname system warden/remote.system
var system string

// On Windows, releases up to 0.3 keep the checkpoint in the roaming profile. If it were not found
// there, `audit verify` would accept a rewritten log.
func TestCheckpointInTheRoamingProfile(t *testing.T) {
	defer func(was string) { system = was }(system)
	system = "windows"
	t.Setenv("WARDEN_CONFIG", "")
	t.Setenv("AppData", t.TempDir())
	t.Setenv("LocalAppData", t.TempDir())
	want := filepath.Join(os.Getenv("AppData"), "warden", "audit", "c1.json")
	if err := os.MkdirAll(filepath.Dir(want), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(want, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if w, _ := openWitness("c1"); w.path != want {
		t.Errorf("openWitness(c1) reads %s, want %s", w.path, want)
	}
}

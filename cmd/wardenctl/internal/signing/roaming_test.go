package signing

import (
	"os"
	"path/filepath"
	"testing"
	_ "unsafe" // for go:linkname

	"warden/api"
	"warden/guard"
)

// system is the operating system whose folders package remote uses.
//
//go:linkname system warden/remote.system
var system string

// On Windows, releases up to 0.3 keep a signer's notes in the roaming profile.
func TestNotesInTheRoamingProfile(t *testing.T) {
	defer func(was string) { system = was }(system)
	system = "windows"
	t.Setenv("WARDEN_CONFIG", "")
	t.Setenv("AppData", t.TempDir())
	t.Setenv("LocalAppData", t.TempDir())
	old, key := filepath.Join(os.Getenv("AppData"), "warden"), &api.ZonePublicKey{}
	for _, dir := range []string{"sealed", rotatedKeysDir} {
		if err := os.MkdirAll(filepath.Join(old, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(old, rotatedKeysDir, guard.KeyID(key)), []byte("pci.key"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, want := string(userMemory()), filepath.Join(old, "sealed"); got != want {
		t.Errorf("userMemory() = %s, want %s", got, want)
	}
	if got := rotatedKeyFile(key); got != "pci.key" {
		t.Errorf("rotatedKeyFile() = %q, want pci.key", got)
	}
}

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/guard"
)

func TestRotateKeyWarnsBeforeTheFileIsFull(t *testing.T) {
	t.Setenv("WARDEN_CONFIG", filepath.Join(t.TempDir(), "config"))
	const keyRoomLow = 6
	keys, err := guard.NewKeys("pci")
	for err == nil && keys.Room() > keyRoomLow+2 {
		keys, err = keys.Rotated()
	}
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "pci.key")
	if err := os.WriteFile(file, keys.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{false, true} {
		var out strings.Builder
		exit := run(t.Context(), []string{"zone", "rotate-key", file}, nil, &out, &out)
		if warns := strings.Contains(out.String(), "the file has room for"); exit != 0 || warns != want {
			t.Errorf("zone rotate-key = exit %d with a warning %t, want 0 and %t:\n%s", exit, warns, want, &out)
		}
	}
}

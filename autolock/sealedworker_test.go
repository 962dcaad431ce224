package autolock_test

import (
	"bytes"
	"os"
	"testing"

	"warden"
	"warden/autolock"
	"warden/internal/sensitive"
)

const zoneKeys = "the zone keys"

func TestASealedWorkerHasVersion4(t *testing.T) {
	n := withHostKey(t, newNode(t, testCluster, "worker"))
	n.id.Guarded, n.id.KeyWasClear, n.id.ZoneKeys = true, true, sensitive.New([]byte(zoneKeys))
	_, file := write(t, n, nil)
	if id, err := openByHost(file); err != nil || !same(id, n) {
		t.Errorf("UnlockWith = %v, want the identity", err)
	}
	if *update {
		if err := os.WriteFile("testdata/v4-worker.key", file, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile("testdata/v4-worker.key")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range [][]byte{file, stored} {
		f, err := autolock.ParseKeyFile(file)
		if err != nil || !f.Locked || !f.Guarded || f.Recipient() != nil || !bytes.Contains(file, []byte("Version: 4\n")) {
			t.Fatalf("ParseKeyFile = %+v, %v, want a locked, guarded file of version 4 without an unlock key", f, err)
		}
		if _, err := f.Identity(); warden.CodeOf(err) != warden.CodeLocked {
			t.Errorf("Identity() = %v, want [locked]", err)
		}
		if id, err := openByHost(file); err != nil || !id.KeyWasClear || reveal(t, id.ZoneKeys) != zoneKeys {
			t.Errorf("UnlockWith = %v, want the zone keys and KeyWasClear", err)
		}
	}

	// Whoever can write to the disk must neither unguard the node nor keep its clear key in use.
	for _, header := range []string{"Guarded: yes\n", "Key-Was-Clear: yes\n"} {
		if _, err := openByHost(redigest(bytes.Replace(file, []byte(header), nil, 1))); warden.CodeOf(err) != warden.CodeForeign {
			t.Errorf("UnlockWith(a file without %q) = %v, want [foreign]", header, err)
		}
	}
}

package mounts_test

import (
	"maps"
	"os"
	"path/filepath"
	"testing"

	"warden/executor/mounts"
)

func TestListNamesOnlyUsableData(t *testing.T) {
	node := mounts.Node{Volumes: t.TempDir()}
	for file, text := range map[string]string{
		"ours/data/rows": "", "ours/zone": "c1/pci",
		"handed/data/rows":  "",
		"foreign/data/rows": "", "foreign/zone": "c2/pci",
		"damaged/data/rows": "", "damaged/zone": "",
		"dataless/zone":           "c1/pci",
		".removing-old/data/rows": "",
	} {
		path := filepath.Join(node.Volumes, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := node.List("c1"), map[string]string{"ours": "pci", "handed": ""}; !maps.Equal(got, want) {
		t.Errorf("List(c1) = %v, want %v", got, want)
	}
	if _, complete := node.Inventory("c1"); !complete {
		t.Error("Inventory() is incomplete, although it can read everything")
	}
	// A folder in place of the file that names the zone cannot be read, not even by root.
	for _, name := range []string{"data", "zone"} {
		if err := os.MkdirAll(filepath.Join(node.Volumes, "unreadable", name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if _, complete := node.Inventory("c1"); complete {
		t.Error("Inventory() is complete, although it cannot read a volume")
	}
}

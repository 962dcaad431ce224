package mounts_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor/mounts"
	"warden/taskspec"
)

// TestZoneFileCutShort: the error must not advise to delete the volume, and its advice works.
func TestZoneFileCutShort(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}
	m := taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data", Cluster: "one", Zone: "pci"}
	file := filepath.Join(node.Volumes, "data", "zone")
	for size := range len("one/") + 1 {
		open(t, node, m).Close()
		if err := os.Truncate(file, int64(size)); err != nil {
			t.Fatal(err)
		}
		_, err := node.Open(t.Context(), []taskspec.Mount{m}, "")
		if warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), "delete the file "+file) {
			t.Errorf("Open() with %d bytes of the file = %v, want the advice to delete the file", size, err)
		}
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
}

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

// TestZoneFileCutShort checks that no zone can use a volume whose zone file is unreadable. The
// error must not advise deleting the volume, and the advice that it does give must work.
func TestZoneFileCutShort(t *testing.T) {
	needsRoot(t)
	node := mounts.Node{Volumes: filepath.Join(t.TempDir(), "my volumes")}
	in := func(zone string) taskspec.Mount {
		return taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data", Cluster: "one", Zone: zone}
	}
	open(t, node, in("pci")).Close()
	if err := os.WriteFile(filepath.Join(node.Volumes, "data", "data", "cards"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(node.Volumes, "data", "zone")
	for name, harm := range map[string]func() error{
		"empty":              func() error { return os.Truncate(file, 0) },
		"cut in the cluster": func() error { return os.Truncate(file, int64(len("on"))) },
		"cut at the zone":    func() error { return os.Truncate(file, int64(len("one/"))) },
	} {
		if err := harm(); err != nil {
			t.Fatal(err)
		}
		for _, zone := range []string{"default", "pci"} {
			sources, err := node.Open(t.Context(), []taskspec.Mount{in(zone)}, t.TempDir())
			sources.Close()
			if want := "`printf one/" + zone + " >'" + file + "'`"; warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), want) {
				t.Errorf("Open() for zone %s with the file %s = %v, want [corrupt] and %s", zone, name, err, want)
			}
		}
		if err := os.WriteFile(file, []byte("one/pci\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		open(t, node, in("pci")).Close()
	}
}

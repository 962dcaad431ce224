package conformance

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"warden/executor"
	"warden/executor/mounts"
	"warden/internal/running/unowned"
)

// testUnownedVolume checks that the first task that may write to a restored volume without an owner
// gets its root, and that no later task does.
func testUnownedVolume(t *testing.T, s suite) {
	s.needsMounts(t)
	folders, able := s.e.(interface{ MountsNode() mounts.Node })
	if !able {
		t.Skip("the executor cannot restore volumes")
	}
	m := volume(s.newVolume(t), "/data")
	data := filepath.Join(folders.MountsNode().Volumes, m.Source, "data")
	restore := func() {
		if err := errors.Join(os.MkdirAll(data, 0o700), os.Chown(data, 501, 20), unowned.Mark(data)); err != nil {
			t.Fatal(err)
		}
	}
	restore()
	reader := m
	reader.ReadOnly = true
	s.want(t, mounting(s.spec("test -O /data || echo foreign"), reader), "foreign\n")
	s.want(t, mounting(s.spec("touch /data/new && echo written"), m), "written\n")
	if !s.OwnFiles {
		return
	}
	ownerFor := func(user string) executor.Spec {
		spec := mounting(s.ordinary(s.Image, "/bin/sh", "-c", "stat -c %u /data"), m)
		spec.Container.User = user
		return spec
	}
	restore()
	s.want(t, ownerFor("0"), "501\n")
	restore()
	s.want(t, ownerFor("1000"), "1000\n")
	s.want(t, ownerFor("1001"), "1000\n")
}

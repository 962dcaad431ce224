package upgrade

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

func TestRestoreSaysThatAnOlderNodeKeepsNothing(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m, w := c.Host("m"), c.HostOf(released(t, fourthRelease), "w")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	m.Ctl("volume", "create", "--node", "w", "data")
	file := filepath.Join(t.TempDir(), "data.tar")
	if out, err := exec.Command("tar", "-cf", file, "-C", t.TempDir(), ".").CombinedOutput(); err != nil {
		t.Fatalf("tar = %v: %s", err, out)
	}
	if _, said, code := m.Try("volume", "restore", "data", file); code != 0 || !strings.Contains(said, "will not keep") ||
		strings.Contains(said, "volume revert") {
		t.Errorf("volume restore exits with %d, want 0, a warning, and no way back:\n%s", code, said)
	}
}

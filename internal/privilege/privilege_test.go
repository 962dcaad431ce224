package privilege_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestPrivileges runs testdata/probe, which is built without cgo whatever this test is built with.
func TestPrivileges(t *testing.T) {
	probe := filepath.Join(t.TempDir(), "probe")
	build := exec.Command("go", "build", "-o", probe, "./testdata/probe")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the probe: %v\n%s", err, out)
	}
	for _, c := range []struct{ verb, want string }{
		// The second Keep names a capability that is gone, and lacks SETPCAP.
		{"keep", "CapPrm 21 CapEff 21 CapBnd 21\nCapPrm 20 CapEff 20 CapBnd 21"},
		// Keep reports the failure, and still drops SYS_CHROOT.
		{"without-prctl", "prctl: permission denied\noperation not permitted"},
		{"jail", "create\nrename\nremove"},
	} {
		out, err := exec.Command("unshare", "--map-root-user", probe, c.verb, t.TempDir()).CombinedOutput()
		if got := strings.TrimSpace(string(out)); err != nil || got != c.want {
			t.Errorf("probe %s = %v:\n%s\nwant:\n%s", c.verb, err, got, c.want)
		}
	}
}

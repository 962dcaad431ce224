package testcluster

import (
	"debug/buildinfo"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Released returns the folder with the test build of a released commit. It skips the test in a copy
// of the project that lacks the history.
func Released(t testing.TB, commit string) string {
	t.Helper()
	Long(t)
	Commit(t, commit)
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	root := filepath.Dir(strings.TrimSpace(string(mod)))
	bin := filepath.Join("bin/released", commit)
	if out, err := exec.Command("make", "-C", root, bin+"/warden").CombinedOutput(); err != nil {
		t.Fatalf("building the release %s: %v\n%s", commit, err, out)
	}
	if _, isBenchmark := t.(*testing.B); isBenchmark {
		info, err := buildinfo.ReadFile(filepath.Join(root, bin, "warden"))
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(info.String(), "-N -l") {
			t.Fatalf("`make releases` has built %s without optimisation, which would skew the comparison: delete that folder", bin)
		}
	}
	return filepath.Join(root, bin)
}

package testcluster

import (
	"debug/buildinfo"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// LastRelease is the commit of the last release. It is the only release that CI builds.
const LastRelease = "0cce9e82"

// Released returns the folder with the test build of a released commit. It skips the test in a copy
// of the project that lacks the history.
func Released(t testing.TB, commit string) string {
	t.Helper()
	bin := filepath.Dir(makeReleased(t, commit, "warden"))
	if _, isBenchmark := t.(*testing.B); isBenchmark {
		info, err := buildinfo.ReadFile(filepath.Join(bin, "warden"))
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(info.String(), "-N -l") {
			t.Fatalf("`make releases` has built %s without optimisation, which would skew the comparison: delete that folder", bin)
		}
	}
	return bin
}

// ReleasedPackage returns the path of the Debian package of the last release, with its test build.
func ReleasedPackage(t testing.TB) string {
	t.Helper()
	return makeReleased(t, LastRelease, "warden.deb")
}

// makeReleased has make build a file of a release, and returns the file's path.
func makeReleased(t testing.TB, commit, file string) string {
	t.Helper()
	Long(t)
	Commit(t, commit)
	mod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	root := filepath.Dir(strings.TrimSpace(string(mod)))
	target := filepath.Join("bin/released", commit, file)
	if out, err := exec.Command("make", "-C", root, target).CombinedOutput(); err != nil {
		t.Fatalf("building the release %s: %v\n%s", commit, err, out)
	}
	return filepath.Join(root, target)
}

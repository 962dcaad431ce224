package testcluster

import (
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
	return filepath.Join(root, bin)
}

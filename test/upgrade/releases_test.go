package upgrade

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// The commits of the releases. Every later version accepts their commands, calls and stored data.
const (
	firstRelease  = "d63bde1"  // apply version 1
	secondRelease = "be0a581"  // apply version 4, with the log's journal
	thirdRelease  = "28744471" // apply version 12
)

// released returns the folder with the programs of a release. It skips the test in a copy of the
// project that lacks the history.
func released(t *testing.T, commit string) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("git", "-C", root, "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the release %s is not in this copy's history: %s", commit, out)
	}
	bin := filepath.Join("bin/released", commit)
	if out, err := exec.Command("make", "-C", root, bin+"/warden").CombinedOutput(); err != nil {
		t.Fatalf("building the release %s: %v\n%s", commit, err, out)
	}
	return filepath.Join(root, bin)
}

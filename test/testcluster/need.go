package testcluster

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// hiddenVar names the folder with stand-ins for programs. tools/testreport sets it in each run.
const hiddenVar = "WARDEN_TEST_HIDDEN"

// Root skips the test unless it runs as root, which tasks need.
func Root(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: tasks run in namespaces of their own")
	}
}

// Need skips the test unless all the programs are installed. A program counts as missing while
// tools/testreport hides it, because the test's tier does not install it. Tasks do not see the
// stand-ins that hide programs, so a test also names each program that it runs as a task.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if path, err := exec.LookPath(program); err != nil || filepath.Dir(path) == os.Getenv(hiddenVar) {
			t.Skipf("needs %s: `make test-all` installs it and runs the test", program)
		}
	}
}

// Long skips the test in a plain `go test`, which gives a whole package only ten minutes. The test
// runs in its tier, with WARDEN_TEST_BIN, and whenever -run or -bench selects it. A test that
// starts real daemons need not call Long, because [Bin] and [TakeSlot] do.
func Long(t testing.TB) {
	t.Helper()
	isGiven := func(name string) bool { return flag.Lookup(name).Value.String() != "" }
	if os.Getenv(hiddenVar) != "" || os.Getenv(binVar) != "" || isGiven("test.run") || isGiven("test.bench") {
		return
	}
	pkg := "."
	if info, ok := debug.ReadBuildInfo(); ok {
		pkg = strings.TrimSuffix(info.Path, ".test")
	}
	name, _, _ := strings.Cut(t.Name(), "/")
	t.Skipf("takes long: `make test-all` runs it, and so does `go test -timeout 1h -run '^%s$' %s`", name, pkg)
}

// Commit skips the test unless git knows the commit, which it does not in a tarball or a shallow
// clone.
func Commit(t testing.TB, commit string) {
	t.Helper()
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("needs the commit %s: `make test-all` runs the test in a full git clone", commit)
	}
}

package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"warden/test/leaktest"
)

// Environment variables that name a folder with warden and wardenctl.
const (
	binVar = "WARDEN_TEST_BIN" // the test build
	// releaseVar names the programs of `make build`, which then replace the builds of Bin and
	// RaceBin. `make test` sets it, because each other build takes minutes.
	releaseVar = "WARDEN_TEST_RELEASE"
)

// Bin returns the folder with the test build of warden and wardenctl.
func Bin(t testing.TB) string {
	t.Helper()
	if dir := os.Getenv(binVar); dir != "" {
		return dir
	}
	return made(t, "TEST_BIN", "bin/test/warden")
}

// RaceBin returns a folder with warden and wardenctl that have the limits and timers of a release.
// warden is built with the race detector.
func RaceBin(t testing.TB) string {
	t.Helper()
	return made(t, "RACE_BIN", "bin/race/warden")
}

// made returns a folder that a target of the Makefile has filled. The Makefile takes the folder's
// path from variable.
func made(t testing.TB, variable, target string) string {
	t.Helper()
	if dir := os.Getenv(releaseVar); dir != "" {
		return dir
	}
	Long(t)
	return built(t, target, func(dir string) *exec.Cmd {
		mod, err := exec.Command("go", "env", "GOMOD").Output()
		cmd := exec.Command("make", "-C", filepath.Dir(strings.TrimSpace(string(mod))), variable+"="+dir, target)
		if err != nil {
			cmd.Err = err
		}
		return cmd
	})
}

// Program returns the path of a static build of a main package of this module, such as
// "test/bed/echo". Every user may execute the file.
func Program(t testing.TB, pkg string) string {
	t.Helper()
	return filepath.Join(built(t, pkg, func(dir string) *exec.Cmd {
		cmd := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", dir, "warden/"+pkg)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		return cmd
	}), filepath.Base(pkg))
}

// builds maps the name of a build to a func() (string, error) that returns its folder.
var builds sync.Map

// built returns a folder that the command has filled. The command runs once for each name, and the
// folder lasts until the package's tests end.
func built(t testing.TB, name string, command func(dir string) *exec.Cmd) string {
	t.Helper()
	build, _ := builds.LoadOrStore(name, sync.OnceValues(func() (string, error) {
		dir, err := os.MkdirTemp("", "warden-bin-")
		if err != nil {
			return "", err
		}
		leaktest.AtEnd(func() { os.RemoveAll(dir) })
		if out, err := command(dir).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%w\n%s", err, out)
		}
		return dir, os.Chmod(dir, 0o755)
	}))
	dir, err := build.(func() (string, error))()
	if err != nil {
		t.Fatalf("building %s: %v", name, err)
	}
	return dir
}

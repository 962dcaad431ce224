package process

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// BuildHelper compiles the helper in the same way as the build, and returns its path. On a host
// without a compiler, set WARDEN_TEST_HELPER to the path of a prebuilt helper.
func BuildHelper(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("WARDEN_TEST_HELPER"); path != "" {
		return path
	}
	return testcluster.Program(t, "executor/process/helper")
}

// InMemory loads the helper at path into memory, as Self does with an embedded helper. It returns a
// path that can be executed until the test ends.
func InMemory(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	self, err := inMemory("test", b)
	if err != nil {
		t.Fatal(err)
	}
	fd, err := strconv.Atoi(filepath.Base(self))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeRow(fd, keptBelow+1) })
	return self
}

// TestInMemory checks that a helper in memory cannot be modified, and that a helper that fails to
// run is reported.
func TestInMemory(t *testing.T) {
	path := InMemory(t, BuildHelper(t))
	if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
		_, werr := f.WriteString("x")
		if f.Close(); werr == nil {
			t.Error("the helper could be written to")
		}
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o555 {
		t.Errorf("Stat = %v, %v", info, err)
	}
	if path, err := inMemory("test", []byte("not a program")); err == nil {
		t.Errorf("what is no program is at %s", path)
	}
}

// TestInMemoryWithFiles checks that the helper runs with as many files as a supervisor inherits,
// also if one of them has the nearest free descriptor below the helper's.
func TestInMemoryWithFiles(t *testing.T) {
	path := InMemory(t, BuildHelper(t))
	cmd := exec.Command(path, checkVerb)
	kept, _ := strconv.Atoi(filepath.Base(path))
	for from := kept - 1; cmd.ExtraFiles == nil; from-- {
		fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD_CLOEXEC, from)
		if err != nil {
			t.Fatal(err)
		}
		f := os.NewFile(uintptr(fd), "near")
		defer f.Close()
		if fd < kept {
			cmd.ExtraFiles = []*os.File{f, os.Stderr, os.Stderr, os.Stderr, os.Stderr, os.Stderr}
		}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("running the helper = %v\n%s", err, out)
	}
}

// TestSelf checks that a daemon without an embedded helper uses its own executable.
func TestSelf(t *testing.T) {
	got, err := Self(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if _, missing := payload.ReadFile("payload/helper"); missing != nil && got != own {
		t.Errorf("Self = %s, want %s", got, own)
	}
}

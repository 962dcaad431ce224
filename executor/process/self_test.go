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
	t.Cleanup(func() { _ = unix.Close(fd) })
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

// TestInMemoryWithFiles checks that the helper runs no matter how many files it inherits, or how
// few files the daemon had open before.
func TestInMemoryWithFiles(t *testing.T) {
	cmd := exec.Command(InMemory(t, BuildHelper(t)), checkVerb)
	for range keptFrom - 3 {
		cmd.ExtraFiles = append(cmd.ExtraFiles, os.Stderr)
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("running the helper with %d files = %v\n%s", len(cmd.ExtraFiles), err, out)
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

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestLeft: a process, a mount and a file of the run are seen while they are there, and not after.
func TestLeft(t *testing.T) {
	m := look(t.TempDir())
	wants := func(when string, words ...string) {
		t.Helper()
		found := m.awaitLeft(time.Millisecond)
		// of others
		found = slices.DeleteFunc(found, func(s string) bool { return !strings.Contains(s, m.tmp) && !strings.HasPrefix(s, "process ") })
		if len(found) != len(words) {
			t.Fatalf("%s: %q, want %q", when, found, words)
		}
		for i, word := range words {
			if !strings.HasPrefix(found[i], word) {
				t.Errorf("%s: %q, want %q", when, found, words)
			}
		}
	}
	wants("nothing")

	cmd := exec.Command("sleep", "60")
	cmd.Env = []string{"TMPDIR=" + m.tmp}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	// Start returns while the kernel has yet to lay out what it is given
	for deadline := time.Now().Add(time.Minute); ; runtime.Gosched() {
		if env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", cmd.Process.Pid)); err == nil && len(env) > 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("a process that was started has no environment")
		}
	}
	wants("a process", "process ")
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	wants("an ended process")

	dir := filepath.Join(m.tmp, "d")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	wants("a folder", "file ")
	if os.Geteuid() == 0 {
		if out, err := exec.Command("mount", "-t", "tmpfs", "none", dir).CombinedOutput(); err != nil {
			t.Fatalf("mounting: %v\n%s", err, out)
		}
		wants("a mount", "mount ", "file ")
		if out, err := exec.Command("umount", dir).CombinedOutput(); err != nil {
			t.Fatalf("unmounting: %v\n%s", err, out)
		}
	}
}

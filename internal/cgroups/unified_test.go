package cgroups

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"warden"
)

// groupWithProcess makes a cgroup with a process in it, in a v2 hierarchy that has what limits
// tasks.
func groupWithProcess(t *testing.T) (dir string, process *exec.Cmd) {
	t.Helper()
	const mount = "/sys/fs/cgroup"
	if os.Geteuid() != 0 || !IsUnified(mount) || len(words(mount, "cgroup.controllers")) == 0 {
		t.Skip("needs root and cgroup v2; `make guest` has both")
	}
	top := ownUnified(mount)
	if _, err := handDown(top, daemonLeaf); err != nil {
		t.Fatal(err)
	}
	dir = filepath.Join(top, "test-"+warden.NewID())
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	process = exec.Command("sleep", "1000")
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = process.Process.Kill()
		_ = process.Wait()
		for _, path := range []string{filepath.Join(dir, "leaf"), dir} {
			if err := Remove(path); err != nil {
				t.Error(err)
			}
		}
	})
	if err := Set(filepath.Join(dir, "cgroup.procs"), strconv.Itoa(process.Process.Pid)); err != nil {
		t.Fatal(err)
	}
	return dir, process
}

// The children of a cgroup get every controller and accept processes, whichever processes and
// controllers the parent had before.
func TestHandDown(t *testing.T) {
	for name, before := range map[string][]string{"fresh": nil, "domain of threads": {"+pids", "+cpu"}, "one of threads": {"+pids"}} {
		t.Run(name, func(t *testing.T) {
			dir, process := groupWithProcess(t)
			for _, c := range before {
				if err := Set(filepath.Join(dir, "cgroup.subtree_control"), c); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 { // the second time there is nothing to do
				if enabled, err := handDown(dir, "leaf"); err != nil || !slices.Equal(enabled, Controllers) {
					t.Fatalf("handDown() = %v, %v", enabled, err)
				}
			}
			if kind := words(dir, "cgroup.type"); !slices.Equal(kind, []string{"domain"}) {
				t.Errorf("cgroup.type = %v", kind)
			}
			pid := strconv.Itoa(process.Process.Pid)
			if in := members(filepath.Join(dir, "leaf")); !slices.Equal(in, []string{pid}) {
				t.Errorf("the leaf has %v, want %s", in, pid)
			}
			task := filepath.Join(dir, "parent", "task")
			if v2, err := makeDir(task); err != nil || !v2 {
				t.Fatalf("makeDir() = %v, %v", v2, err)
			}
			for _, file := range []string{"memory.max", "cpu.max", "pids.max"} {
				if _, err := os.Stat(filepath.Join(task, file)); err != nil {
					t.Error(err)
				}
			}
			if err := Set(filepath.Join(task, "cgroup.procs"), pid); err != nil {
				t.Error(err)
			}
			if err := Remove(task); err != nil {
				t.Error(err)
			}
			if err := Remove(filepath.Dir(task)); err != nil {
				t.Error(err)
			}
		})
	}
}

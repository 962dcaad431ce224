package process_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// A task's cgroup has the accounting controller: cpuacct with v1, or io with v2. The conformance
// suite would not notice that io is missing, because the meter then adds up the figures of the
// task's processes, which is slower.
func TestTaskHasCounters(t *testing.T) {
	t.Parallel()
	task, err := open(t, filepath.Join(t.TempDir(), "tasks")).Start(t.Context(),
		executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/sleep", "60"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	file := "cpuacct.usage"
	if v2, _ := os.ReadFile("/sys/fs/cgroup/cgroup.controllers"); slices.Contains(strings.Fields(string(v2)), "io") {
		file = "io.stat"
	}
	has := func(name string) bool {
		return slices.ContainsFunc([]string{"*/", "*/*/", "*/*/*/"}, func(depth string) bool {
			found, _ := filepath.Glob("/sys/fs/cgroup/" + depth + task.ID() + "/" + name)
			return len(found) > 0
		})
	}
	if !has("cgroup.procs") {
		t.Skip("this host gives tasks no cgroup")
	}
	if !has(file) {
		t.Errorf("the task's cgroup has no file %s", file)
	}
}

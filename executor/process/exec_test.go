package process_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/executor/refresh"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// TestProcesses runs the cases for process 1 and for commands with the node's own programs.
func TestProcesses(t *testing.T) {
	t.Parallel()
	conformance.RunProcesses(t, func(t *testing.T) executor.Executor {
		return openWith(t, helperFor(t, "ExecBesideFirst"), filepath.Join(t.TempDir(), "tasks"))
	}, host(true))
}

// TestProcessesOfImages runs the same cases with an image.
func TestProcessesOfImages(t *testing.T) {
	t.Parallel()
	conformance.RunProcesses(t, func(t *testing.T) executor.Executor { return openImages(t, helperFor(t)) }, imageHost())
}

// TestExecOnAnOldKernel checks that no working directory leads a command out of the task's root,
// although init has opened a directory of the node to mount the secrets. It also checks the answer
// for a task that has no socket for commands, as after an upgrade.
func TestExecOnAnOldKernel(t *testing.T) {
	t.Parallel()
	e := openWith(t, helperFor(t), filepath.Join(t.TempDir(), "tasks"), process.WithBindMounts)
	for _, init := range []string{taskspec.InitAlways, taskspec.InitNever} {
		task, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Secrets: []executor.SecretFile{{Target: "key", Mode: 0o400, Data: sensitive.New([]byte("x"))}},
			Program: taskspec.Program{Image: process.Image, Command: []string{"sleep", "1000"}, Container: taskspec.Container{Init: init}}})
		if err != nil {
			t.Fatal(err)
		}
		defer task.Remove(context.Background())
		children, err := refresh.Children(supervisorOf(t, task.ID()))
		if err != nil || len(children) != 1 {
			t.Fatalf("Children(the supervisor) = %v, %v", children, err)
		}
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", children[0]))
		for _, path := range files {
			if info, err := os.Stat(path); err == nil && info.IsDir() {
				t.Errorf("init %s: %s is a directory", init, path)
			}
		}
		c := executor.Command{Args: []string{"test", "-s", "/run/secrets/key"}}
		if exit, err := task.(executor.Execer).Exec(t.Context(), c); err != nil || exit.Code != 0 {
			t.Errorf("init %s: Exec() = %+v, %v", init, exit, err)
		}
		if err := os.Remove(filepath.Join(e.dir, task.ID(), "exec.sock")); err != nil {
			t.Fatal(err)
		}
		if _, err := task.(executor.Execer).Exec(t.Context(), c); warden.CodeOf(err) != warden.CodeUnsupported || warden.HintOf(err) == "" {
			t.Errorf("Exec() without a socket = %v, want code %s and a hint", err, warden.CodeUnsupported)
		}
	}
}

package process_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/executor/refresh"
	"warden/internal/sensitive"
	"warden/taskspec"
	"warden/test/testcluster"
)

// TestProcesses runs the cases for process 1 and for commands with the node's own programs.
func TestProcesses(t *testing.T) {
	testcluster.Need(t, "/usr/bin/tini", "/usr/bin/dumb-init")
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

// TestInitOutsideSetuid checks that the init of a process 1 that may use sudo can signal root, and
// that neither the program nor a command inherits this right.
func TestInitOutsideSetuid(t *testing.T) {
	t.Parallel()
	capabilities := []string{"grep", "CapPrm", "/proc/1/status", "/proc/self/status", "-h"}
	task, err := openImages(t, helperFor(t)).Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{
		Image: "debian", Network: taskspec.NetworkNone, Command: []string{"sleep", "1000"},
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary, User: "daemon", Setuid: true, Init: taskspec.InitNever}}})
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	children, err := refresh.Children(supervisorOf(t, task.ID()))
	if err != nil || len(children) != 1 {
		t.Fatalf("Children(the supervisor) = %v, %v", children, err)
	}
	if b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", children[0])); !strings.Contains(string(b), "CapEff:\t0000000000000020\n") {
		t.Errorf("init does not have exactly the capability KILL: %v\n%s", err, b)
	}
	var out strings.Builder
	_, err = task.(executor.Execer).Exec(t.Context(), executor.Command{Args: capabilities, Stdout: &out})
	if want := strings.Repeat("CapPrm:\t0000000000000000\n", 2); err != nil || out.String() != want {
		t.Errorf("Exec(%q) printed %q, %v, want %q", capabilities, out.String(), err, want)
	}
}

// TestWorkdirStaysInside checks that the task's own working directory cannot name a directory of
// the node that init has opened. On an old kernel, init opens one to mount the secrets.
func TestWorkdirStaysInside(t *testing.T) {
	t.Parallel()
	e := openWith(t, helperFor(t), filepath.Join(t.TempDir(), "tasks"), process.WithBindMounts)
	// Init inherits the descriptors up to 8, and opens a few files before that directory.
	for fd := 9; fd <= 16; fd++ {
		dir := fmt.Sprint("/proc/self/fd/", fd)
		task, err := e.Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Secrets: []executor.SecretFile{{Target: "key", Mode: 0o400, Data: sensitive.New([]byte("x"))}},
			Program: taskspec.Program{Image: process.Image, Command: []string{"/bin/true"}, Container: taskspec.Container{Workdir: dir}}})
		if err == nil {
			defer task.Remove(context.Background())
		}
		if warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Start(working directory %s) = %v, want code %s", dir, err, warden.CodeInvalid)
		}
	}
}

// TestThreadsOfInitSetuid checks that every thread of init has the program's bounding set if the
// task may run set-uid programs. Init is open to the task's user, and nothing else limits what such
// a program gains.
func TestThreadsOfInitSetuid(t *testing.T) {
	t.Parallel()
	task, err := openImages(t, helperFor(t)).Start(t.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{
		Image: "debian", Network: taskspec.NetworkNone, Command: []string{"sleep", "1000"},
		Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary, Setuid: true}}})
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	var out strings.Builder
	c := executor.Command{Args: []string{"sh", "-c", "grep -h CapBnd /proc/[0-9]*/task/*/status | sort -u"}, Stdout: &out}
	if _, err := task.(executor.Execer).Exec(t.Context(), c); err != nil || strings.Count(out.String(), "CapBnd") != 1 {
		t.Errorf("Exec(%q) printed %q, %v, want one bounding set", c.Args, out.String(), err)
	}
}

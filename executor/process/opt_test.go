package process_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
	"warden/test/testcluster"
)

// TestOpt checks that a new service runs a program in the node's /opt and cannot write there, and
// that a service of the first edition is told why it does not find the program.
func TestOpt(t *testing.T) {
	t.Parallel()
	e := openWith(t, self, filepath.Join(t.TempDir(), "tasks"))
	dir, err := os.MkdirTemp("/opt", "warden-test-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "program")
	if err := testcluster.WriteProgram(program, []byte("#!/bin/sh\ntouch $0.new || exit 7\n")); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	spec := executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: warden.HostImage, Command: []string{program}}}
	if _, err := e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(warden.HintOf(err), "new services also see /opt") {
		t.Errorf("Start() of the first edition = %v (hint: %s)", err, warden.HintOf(err))
	}
	spec.TaskID, spec.Container.Edition = warden.NewID(), warden.FirstEdition
	task, err := e.Start(t.Context(), spec)
	if err != nil {
		t.Fatal(err)
	}
	defer task.Remove(context.Background())
	if exit, err := task.Wait(t.Context()); err != nil || exit.Code != 7 {
		t.Errorf("Wait() = %+v, %v, want code 7", exit, err)
	}
}

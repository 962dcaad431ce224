package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"warden"
	"warden/daemon"
	"warden/executor"
	"warden/taskspec"
	"warden/test/testcluster"
)

// remembered is the docker executor of a node that has had an engine.
type remembered struct{ named }

func (remembered) HasEngine() bool { return true }

// A node that has had an engine sends images to the docker executor, even while the engine is down
// and its socket is gone. A node that never had an engine sends them to the process executor.
func TestStoppedEngineKeepsItsImages(t *testing.T) {
	t.Setenv("DOCKER_HOST", "")
	defer func(was string) { defaultEngine = was }(defaultEngine)
	defaultEngine = "unix://" + filepath.Join(t.TempDir(), "docker.sock")
	process, down := named{ability: executor.Ability{Executor: "process"}}, named{ability: executor.Ability{Executor: "docker", Trouble: "down"}}
	for want, engine := range map[string]executor.Executor{"process": down, "docker": remembered{down}} {
		b := both{"auto", process, engine, new(atomic.Bool)}
		if _, got := b.Start(t.Context(), executor.Spec{Program: taskspec.Program{Image: "app"}}); got.Error() != want {
			t.Errorf("Start() went to %v, want %s", got, want)
		}
		if a, _ := b.Ability(warden.KindImage); strings.Contains(a.Trouble, "forget-engine") != (want == "docker") {
			t.Errorf("Trouble = %q on the executor %s", a.Trouble, want)
		}
	}
}

// forget-engine removes the engine's folder only if the daemon is stopped and the engine's socket
// is gone.
func TestForgetEngine(t *testing.T) {
	testcluster.Root(t)
	dir := t.TempDir()
	socket, memory := filepath.Join(dir, "docker.sock"), filepath.Join(dir, "tasks", dockerDir)
	t.Setenv("DOCKER_HOST", "unix://"+socket)
	forget := func(when, want string, kept bool) {
		t.Helper()
		var out bytes.Buffer
		run(t.Context(), []string{"forget-engine", "--state-dir", dir}, &out, &out)
		if _, err := os.Stat(memory); !strings.Contains(out.String(), want) || (err == nil) != kept {
			t.Errorf("%s: forget-engine printed %q, want %q; the engine's folder: %v", when, &out, want, err)
		}
	}
	if err := os.MkdirAll(memory, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := daemon.WhileStopped(dir, func() error {
		forget("beside a daemon", "stop the daemon first", true)
		return os.WriteFile(socket, nil, 0o600)
	}); err != nil {
		t.Fatal(err)
	}
	forget("with a socket", "still exists", true)
	if err := os.Remove(socket); err != nil {
		t.Fatal(err)
	}
	forget("without an engine", "has no Docker Engine", false)
}

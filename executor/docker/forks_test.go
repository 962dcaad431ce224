package docker

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/test/testcluster"
)

// longScript takes long enough to write that a fork often happens meanwhile.
var longScript = "#!/bin/sh\nexit\n" + strings.Repeat("\n", 500_000)

func TestACopiedGateStartsAtOnce(t *testing.T) {
	from, path := filepath.Join(t.TempDir(), "self"), filepath.Join(t.TempDir(), gateFile)
	if err := os.WriteFile(from, []byte(longScript), 0o600); err != nil {
		t.Fatal(err)
	}
	testcluster.BesideForks(t, func() error {
		return errors.Join(copyFile(from, path), exec.Command(path).Run())
	})
}

func TestAScriptInAConfigStartsAtOnce(t *testing.T) {
	e := &Executor{dir: t.TempDir()}
	spec := executor.Spec{TaskID: warden.NewID(), Configs: []executor.SecretFile{{Data: sensitive.New([]byte(longScript))}}}
	if err := os.MkdirAll(e.taskDir(spec.TaskID), 0o700); err != nil {
		t.Fatal(err)
	}
	path := e.configFile(spec.TaskID, 0)
	testcluster.BesideForks(t, func() error {
		return errors.Join(e.writeConfigs(spec), os.Chmod(path, 0o755), exec.Command(path).Run())
	})
}

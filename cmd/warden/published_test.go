package main

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/mounts"
	"warden/test/testcluster"
)

// TestPublished runs the conformance case here, because only the daemon joins the process executor
// and the store of images.
func TestPublished(t *testing.T) {
	testcluster.Root(t)
	dir := filepath.Join(t.TempDir(), "tasks")
	e, err := newProcess(dir, mounts.Node{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.(imaged).store.Close() })
	conformance.RunPublished(t, e, conformance.Host{Residue: func(_ *testing.T, _ executor.Executor, id string) []string {
		left, _ := filepath.Glob(filepath.Join(dir, "*"+id+"*")) // The pattern is valid.
		return left
	}}, true)
}

// TestRegistryMirrorFlag checks that the daemon refuses a malformed mirror at its start, also from
// the environment.
func TestRegistryMirrorFlag(t *testing.T) {
	t.Setenv("WARDEN_REGISTRY_MIRROR", "https://one.example,http://two.example")
	cmd := runCommand()
	cmd.SetArgs([]string{"--executor", "none"}) // No daemon starts, even if the mirror passes.
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	if err := cmd.ExecuteContext(t.Context()); warden.CodeOf(err) != warden.CodeUsage || !strings.Contains(err.Error(), "mirror two.example would use plain HTTP") {
		t.Errorf("warden run = %v, want a refusal of the second mirror", err)
	}
}

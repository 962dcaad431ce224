package main

import (
	"os/exec"
	"path/filepath"
	"testing"

	"warden"
)

// TestSimulatedVersion makes sure that later commits can compare themselves with this one.
func TestSimulatedVersion(t *testing.T) {
	if got, err := simulatedVersion("../../.."); got != warden.ApplyVersion || err != nil {
		t.Errorf("simulatedVersion(this tree) = %d, %v, want %d", got, err, warden.ApplyVersion)
	}
}

func TestSimulatedVersionOfEarlierCommits(t *testing.T) {
	for commit, want := range map[string]uint32{
		"be0a581":   0,
		"9f204cf3^": 0, // Its managers have version 5, but its nodes report none.
		"9f204cf3":  5, // Its nodes are in warden.go.
		"caa155bd":  13,
	} {
		t.Run(commit, func(t *testing.T) {
			if exec.Command("git", "cat-file", "-e", commit).Run() != nil {
				t.Skip("needs the project's history")
			}
			dir := t.TempDir()
			archive := filepath.Join(dir, "source.tar")
			if err := runAll(t.Context(), nil, [][]string{
				{"git", "-C", "../../..", "archive", "-o", archive, commit, "version.go", "test/bench/peers"},
				{"tar", "-C", dir, "-xf", archive},
			}); err != nil {
				t.Fatal(err)
			}
			if got, err := simulatedVersion(dir); got != want || err != nil {
				t.Errorf("simulatedVersion(%s) = %d, %v, want %d", commit, got, err, want)
			}
		})
	}
}

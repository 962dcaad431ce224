package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/cmd/warden/internal/convert"
	"warden/test/testcluster"
)

// systemd and the package's scripts run stop-tasks and disconnect as root, whoever owns the state.
func TestRootDoesNotUseTheStateOfAUser(t *testing.T) {
	testcluster.Root(t)
	dir := t.TempDir()
	// A command that looks into these folders fails, because they are files.
	err := errors.Join(os.WriteFile(filepath.Join(dir, "tasks"), nil, 0o600), os.WriteFile(filepath.Join(dir, "network"), nil, 0o600))
	if err := errors.Join(err, os.Chown(dir, 47110, -1)); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{"stop-tasks": "", "disconnect": "", "release-port 80": "without root",
		"recover": "belongs to the user 47110", "restore backup": "belongs to the user 47110"} {
		var out strings.Builder
		code := run(t.Context(), append(strings.Fields(command), "--state-dir", dir), &out, &out)
		if (code == 0) != (want == "") || !strings.Contains(out.String(), want) {
			t.Errorf("warden %s = exit %d, %q, want %q", command, code, &out, want)
		}
	}
	if files, _ := os.ReadDir(dir); len(files) != 2 {
		t.Errorf("the directory has %v, want no new file", files)
	}
}

// Without --state-dir, the pasted hint would convert the host's own daemon.
func TestInterruptedConversionNamesItsDirectory(t *testing.T) {
	testcluster.Root(t)
	dir := t.TempDir()
	if err := os.Chown(dir, convert.Nobody, -1); err != nil {
		t.Fatal(err)
	}
	for _, step := range [][2]string{
		{"recover", "`warden convert --state-dir " + dir + " --to-root`"},
		{"convert --to-root", "holds no member of a cluster"},
	} {
		var out strings.Builder
		run(t.Context(), append(strings.Fields(step[0]), "--state-dir", dir), &out, &out)
		if !strings.Contains(out.String(), step[1]) {
			t.Errorf("warden %s = %q, want %q", step[0], &out, step[1])
		}
	}
}

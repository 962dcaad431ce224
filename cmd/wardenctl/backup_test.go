package main

import (
	"strings"
	"testing"
)

func TestBackupVerifyNeedsNoDaemon(t *testing.T) {
	const stored = "../../backup/testdata/format1"
	args := []string{"backup", "verify", stored + ".age", "-i", stored + ".key", "--root", stored + "-root.pem",
		"--host", "unix://" + t.TempDir() + "/none"}
	var out strings.Builder
	if exit := run(t.Context(), args, nil, &out, &out); exit != 0 || !strings.Contains(out.String(), "every secret in it opens") {
		t.Errorf("wardenctl %v = %d %q, want 0 and the verdict", args, exit, &out)
	}
}

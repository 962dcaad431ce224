package main

import (
	"io"
	"strings"
	"testing"
)

func TestEmptySettingsGetAWarning(t *testing.T) {
	t.Setenv("WARDEN_BACKUP_DIR", "")
	var stderr strings.Builder
	// The wrong level ends the command before a daemon starts.
	run(t.Context(), []string{"run", "--state-dir", "", "--log-format", "json", "--log-level", "wrong"}, io.Discard, &stderr)
	for _, want := range []string{`"msg":"--state-dir is empty`, "WARDEN_BACKUP_DIR is empty, so this manager writes no backups"} {
		if !strings.Contains(stderr.String(), want) {
			t.Errorf("warden run says %q, want %q", &stderr, want)
		}
	}
}

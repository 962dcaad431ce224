package testcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// ShowLog prints the end of a daemon's log if the test has failed. Call it in a cleanup.
// tools/testreport repeats the last lines of each message with this heading at the end of its
// report.
func ShowLog(t testing.TB, name, path string) {
	t.Helper()
	if t.Failed() {
		t.Logf("log of %s:\n%s", name, tail(path, 60))
	}
}

// ShowLogs calls ShowLog for each file that matches a pattern of filepath.Glob.
func ShowLogs(t testing.TB, pattern string) {
	t.Helper()
	paths, _ := filepath.Glob(pattern)
	for _, path := range paths {
		ShowLog(t, path, path)
	}
}

func tail(path string, lines int) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(b)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

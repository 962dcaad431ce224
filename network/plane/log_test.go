package plane

import (
	"os"
	"path/filepath"
	"testing"

	"warden/api"
	"warden/test/testcluster"
)

// TestLogIsBounded checks that the log of a running process is emptied when it passes its limit.
func TestLogIsBounded(t *testing.T) {
	dir := t.TempDir()
	c, _ := start(t, dir, "1")
	go c.Watch(t.Context(), func(*api.PlaneStatus) {}) // ends with the test
	path := filepath.Join(dir, folder, logFile)
	for range 2 {
		if err := os.Truncate(path, logMax+1); err != nil {
			t.Fatal(err)
		}
		testcluster.Until(t, "the log is within its limit", func() bool {
			info, err := os.Stat(path)
			return err == nil && info.Size() <= logMax
		})
	}
}

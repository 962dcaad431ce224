package image_test

import (
	"os"
	"path/filepath"
	"testing"

	"warden/image"
)

// TestNamesCutShort: the names can be fetched again, so their loss must not keep images from
// running.
func TestNamesCutShort(t *testing.T) {
	needRoot(t)
	dir := filepath.Join(t.TempDir(), "images")
	for range 2 {
		s, err := image.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		if err := os.WriteFile(filepath.Join(dir, "names.json"), []byte(`{"busybox`), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

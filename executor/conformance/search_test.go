package conformance

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestContains checks that the search finds a text after a hole in a sparse file, after data, and
// across the boundary between two reads. A search that missed the text would let every test for
// leaked secrets pass.
func TestContains(t *testing.T) {
	text, buffer := []byte("canary"), make([]byte, 8192)
	for _, data := range []int{0, 3 * len(buffer)} {
		for _, at := range []int64{0, 8186, 8189, 8192, 16375, 1<<20 - 3} {
			f, err := os.Create(filepath.Join(t.TempDir(), "file"))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if _, err := f.Write(bytes.Repeat([]byte("x"), data)); err != nil {
				t.Fatal(err)
			}
			if contains(f, text, buffer) {
				t.Errorf("contains(%d other bytes) = true", data)
			}
			if _, err := f.WriteAt(text, at); err != nil {
				t.Fatal(err)
			}
			if !contains(f, text, buffer) {
				t.Errorf("contains(%d other bytes, the text at %d) = false", data, at)
			}
		}
	}
}

package conformance

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Search fails the test for each regular file below root that contains canary, and returns the
// number of files that it read. when names the moment of the search in the failure message.
func Search(t *testing.T, root, canary, when string) (files int) {
	t.Helper()
	buffer := make([]byte, 128<<10)
	_ = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return nil // other tests remove their files during the search
		}
		f, err := os.Open(path)
		if err != nil {
			return nil
		}
		defer f.Close()
		files++
		if contains(f, []byte(canary), buffer) {
			t.Errorf("%s: the secret is in %s", when, path)
		}
		return nil
	})
	return files
}

// contains reports whether f contains text, which must be shorter than buffer and have no zero
// byte. It reads f in pieces and skips holes, because the disk images of tests are sparse and may
// be larger than the memory.
func contains(f *os.File, text, buffer []byte) bool {
	for at := int64(0); ; at += int64(len(buffer) - len(text)) { // the pieces overlap
		data, err := f.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return false // only a hole follows
		}
		if err == nil {
			at = data
		}
		n, err := f.ReadAt(buffer, at)
		if bytes.Contains(buffer[:n], text) {
			return true
		}
		if err != nil {
			return false
		}
	}
}

package durable_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"warden/internal/durable"
)

func TestFailedStreamKeepsTheOldFile(t *testing.T) {
	dir, old := t.TempDir(), make([]byte, 2<<20)
	path := filepath.Join(dir, "file")
	if err := durable.WriteStream(path, func(w io.Writer) error { _, err := w.Write(old); return err }); err != nil {
		t.Fatal(err)
	}
	err := durable.WriteStream(path, func(w io.Writer) error {
		io.WriteString(w, "half")
		return io.ErrUnexpectedEOF
	})
	got, _ := os.ReadFile(path)
	if files, _ := os.ReadDir(dir); err != io.ErrUnexpectedEOF || !bytes.Equal(got, old) || len(files) != 1 {
		t.Errorf("WriteStream = %v, and left %d bytes and the files %v, want only the old file", err, len(got), files)
	}
}

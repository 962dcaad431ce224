package replay

import (
	"encoding/gob"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"warden/test/bed"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { bed.Main(); leaktest.Main(m) }

type release struct {
	name, commit string
	applyVersion uint32
}

// releases lists the releases from the oldest to the newest.
var releases = []release{
	{"0.1", "d63bde1", 1},
	{"0.2", "be0a581", 4},
	{"0.3", "28744471", 12},
	{"0.4", "caa155bd", 13},
	{"0.5", "fbd58ea8", 14},
	{"0.6", "0cce9e82", 15},
}

// load reads a file that save has written.
func load[T any](t *testing.T, path string) (v T) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	r, err := zstd.NewReader(f, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := gob.NewDecoder(r).Decode(&v); err != nil {
		t.Fatalf("reading %s: %v", path, err)
	}
	return v
}

// save writes v as a compressed gob.
func save(t *testing.T, path string, v any) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	f, err := os.Create(path)
	check(t, err)
	w, err := zstd.NewWriter(f, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	check(t, err)
	check(t, gob.NewEncoder(w).Encode(v))
	check(t, w.Close())
	check(t, f.Close())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

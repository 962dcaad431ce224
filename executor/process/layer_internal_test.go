package process

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestPack checks that packing and unpacking preserves a file's data and size, even if the file
// begins or ends with a hole.
func TestPack(t *testing.T) {
	for _, at := range [][]int64{{}, {0}, {1 << 20}, {0, 3 << 20, 5<<20 - 4}} {
		dir := t.TempDir()
		want := make([]byte, 5<<20)
		f, err := os.Create(filepath.Join(dir, "sparse"))
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range at {
			copy(want[n:], "data")
			if _, err := f.WriteAt([]byte("data"), n); err != nil {
				t.Fatal(err)
			}
		}
		if err := f.Truncate(int64(len(want))); err != nil {
			t.Fatal(err)
		}
		f.Close()
		packed, err := pack(f.Name())
		if err != nil || len(packed) > 1<<20 {
			t.Fatalf("pack() = %d bytes, %v", len(packed), err)
		}
		from, to := filepath.Join(dir, "packed"), filepath.Join(dir, "again")
		if err := os.WriteFile(from, packed, 0o600); err != nil {
			t.Fatal(err)
		}
		again, err := unpack(from, to)
		if err != nil {
			t.Fatal(err)
		}
		again.Close()
		if got, err := os.ReadFile(to); err != nil || !bytes.Equal(got, want) {
			t.Errorf("data at %v: %d bytes came back, %v, want %d alike", at, len(got), err, len(want))
		}
		if half, err := unpack(from, to); err == nil {
			half.Close()
			t.Error("unpack() replaced a file")
		}
	}
}

// TestBlankIsWhole checks that makeBlank leaves only the finished file, and no partial file that a
// later start could find.
func TestBlankIsWhole(t *testing.T) {
	testcluster.Need(t, "mkfs.ext4")
	dir := t.TempDir()
	path, err := makeBlank(dir, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != filepath.Base(path) {
		t.Errorf("makeBlank() left %v, %v", left, err)
	}
}

func TestLookPause(t *testing.T) {
	for _, c := range []struct {
		room       int64
		idle, want time.Duration
	}{
		{-1 << 30, time.Hour, lookMin},
		{3 * fillRate, time.Hour, 3 * time.Second},
		{1 << 50, 0, lookMax},
		{1 << 50, 4 * time.Second, 4 * time.Second},
		{1 << 50, time.Hour, lookIdle},
	} {
		if got := lookPause(c.room, c.idle); got != c.want {
			t.Errorf("lookPause(%d, %s) = %s, want %s", c.room, c.idle, got, c.want)
		}
	}
}

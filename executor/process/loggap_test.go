package process

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/taskspec"
)

// TestLogNamesItsGap checks that a log continues after a full disk, and says how many lines it
// lost.
func TestLogNamesItsGap(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the process executor needs root")
	}
	// The ballast takes the last block in the first case, and the last inode in the second.
	for _, options := range []string{"size=20k", "nr_inodes=3"} {
		dir := t.TempDir()
		if err := unix.Mount("test", dir, "tmpfs", 0, options); err != nil {
			t.Fatal(err)
		}
		defer unix.Unmount(dir, unix.MNT_DETACH)
		w, err := newLogWriter(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { w.file.Close() }()
		w.limits = taskspec.LogLimits{FileBytes: 10 << 10, Files: 2}
		ballast, long := filepath.Join(dir, "ballast"), strings.Repeat("x", 6<<10)+"\n"
		if err := os.WriteFile(ballast, make([]byte, 16<<10), 0o600); err != nil {
			t.Fatal(err)
		}
		w.copy(strings.NewReader(long+long+long), 'o')
		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}
		w.copy(strings.NewReader("after\n"), 'o')
		var got []string
		whole := 0
		err = readLogs(t.Context(), dir, executor.LogOptions{Tail: -1}, nil, func(l executor.Line) error {
			if len(l.Data) == len(long)-1 {
				whole++
			}
			got = append(got, string(l.Data))
			return nil
		})
		want := []string{fmt.Sprint("warden: the node's disk was full; lines lost or cut here: ", 3-whole), "after"}
		if err != nil || !slices.Equal(got[max(0, len(got)-2):], want) {
			t.Errorf("with %s: readLogs() = %.70q, %v, want %q at the end", options, got, err, want)
		}
	}
}

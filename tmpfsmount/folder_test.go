package tmpfsmount_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"warden/internal/sensitive"
	"warden/tmpfsmount"
)

// pair returns two files that contain the number n in 8 digits.
func pair(n int) []tmpfsmount.File {
	data := sensitive.New(fmt.Appendf(nil, "%08d", n))
	return []tmpfsmount.File{{Name: "key", Mode: 0o400, Data: data}, {Name: "crt", Mode: 0o444, Data: data}}
}

func newFolder(t *testing.T) (d tmpfsmount.Folder, root string) {
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	d, err := tmpfsmount.NewFolder(pair(0))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Mount.Close() })
	return d, fmt.Sprintf("/proc/self/fd/%d/", d.Mount.Fd())
}

// TestFolderReaders checks that a reader always finds a whole file. The test makes more updates
// than the tmpfs has inodes and pages, so it also fails if old versions stay.
func TestFolderReaders(t *testing.T) {
	d, root := newFolder(t)
	var done atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer done.Store(true)
	reader.Go(func() {
		for !done.Load() {
			if b, err := os.ReadFile(root + "key"); err != nil || len(b) != 8 {
				t.Errorf("ReadFile() during an update = %q, %v", b, err)
				return
			}
		}
	})
	for n := range 3000 {
		if err := d.Update(pair(n)); err != nil {
			t.Fatalf("Update(%d) = %v", n, err)
		}
	}
}

// TestFolderUpdate checks that an update that fails halfway changes nothing, and that a watcher
// sees the next update as one rename.
func TestFolderUpdate(t *testing.T) {
	d, root := newFolder(t)
	watch, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(watch)
	if _, err := unix.InotifyAddWatch(watch, root, unix.IN_ALL_EVENTS); err != nil {
		t.Fatal(err)
	}
	broken := pair(7)
	broken[1].Data = sensitive.Bytes{}
	for n, files := range [][]tmpfsmount.File{broken, pair(1)} {
		if err := d.Update(files); (err != nil) != (n == 0) {
			t.Fatalf("update %d = %v, want only update 0 to fail", n, err)
		}
		for _, f := range files {
			if got, err := os.ReadFile(root + f.Name); string(got) != fmt.Sprintf("%08d", n) {
				t.Errorf("ReadFile(%s) = %q, %v, want version %d", f.Name, got, err, n)
			}
		}
	}
	events := make([]byte, 1024)
	_, err = unix.Read(watch, events)
	mask, rest := binary.NativeEndian.Uint32(events[4:]), bytes.TrimRight(events[unix.SizeofInotifyEvent:], "\x00")
	if mask != unix.IN_MOVED_TO || string(rest) != "current" {
		t.Errorf("the watcher reads %#x, %q, %v, want only a rename to current", mask, rest, err)
	}
}

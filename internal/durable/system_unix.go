//go:build unix

package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"warden"
	"warden/internal/shellword"
)

// CreatePrivate creates a file that only its owner can open, and opens the file for writing. It
// fails if path exists.
func CreatePrivate(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL|syscall.O_NOFOLLOW, 0o600)
}

// SyncDir syncs the entries of a directory to disk.
func SyncDir(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return fail("syncing directory "+path, err)
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fail("syncing directory "+path, err)
	}
	return nil
}

// openNoFollow opens path for reading. It fails with ELOOP on a symlink, and does not wait for the
// writer of a pipe.
func openNoFollow(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
}

func mkdir(path string) error { return os.Mkdir(path, 0o700) }

func rename(from, to string) error { return os.Rename(from, to) }

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// ProtectNewDisk gives mode 0700 to a new disk, or to a directory that was made only to mount one.
// mkfs and mkdir -p give them mode 0755. A directory with files keeps its mode, because others may
// need those files, or may have read them. The mode must still be checked afterwards.
func ProtectNewDisk(path string) {
	if isNewDisk(path) {
		_ = os.Chmod(path, 0o700)
	}
}

func isNewDisk(path string) bool {
	var dir, parent syscall.Stat_t
	if syscall.Lstat(path, &dir) != nil || dir.Mode != syscall.S_IFDIR|0o755 || int(dir.Uid) != os.Geteuid() {
		return false
	}
	entries, err := os.ReadDir(path)
	found := err == nil && syscall.Stat(path+"/..", &parent) == nil && dir.Dev != parent.Dev
	for _, e := range entries {
		if e.Name() == "lost+found" {
			continue
		}
		if found = isNewDisk(path + "/" + e.Name()); !found {
			break
		}
	}
	return found
}

// checkPrivate refuses a file or directory to which another user has access.
func checkPrivate(op, path string, info fs.FileInfo) error {
	stat, ok := info.Sys().(*syscall.Stat_t)
	switch mode := info.Mode().Perm(); {
	case !ok || stat.Uid != 0 && int(stat.Uid) != os.Geteuid():
		return warden.Hint(warden.Errorf(warden.CodePermissions, op, "it belongs to another user"),
			fmt.Sprintf("chown %d %s; if others could read it, replace what it holds", os.Geteuid(), shellword.Quote(path)))
	case info.IsDir() && mode&^0o700 != 0:
		return warden.Hint(warden.Errorf(warden.CodePermissions, op, "mode %04o is wider than 0700", mode), "chmod 700 "+shellword.Quote(path))
	case !info.IsDir() && mode&^0o600 != 0:
		return warden.Hint(warden.Errorf(warden.CodePermissions, op, "mode %04o is wider than 0600: other users may have read it", mode),
			"chmod 600 "+shellword.Quote(path)+"; if others could read it, replace what it holds")
	}
	return nil
}

//go:build unix

package remote

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// tryLock reports false without an error if another holder has the lock.
func tryLock(file *os.File, mode lockMode) (bool, error) {
	how := unix.LOCK_SH
	if mode == exclusive {
		how = unix.LOCK_EX
	}
	err := unix.Flock(int(file.Fd()), how|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) || errors.Is(err, unix.EINTR) {
		return false, nil
	}
	return err == nil, err
}

// release gives the lock up. If that fails, closing the file releases the lock.
func release(file *os.File) { _ = unix.Flock(int(file.Fd()), unix.LOCK_UN) }

// isForeign reports whether this process is root, and the folder belongs to another user.
func isForeign(dir string) bool {
	var stat unix.Stat_t
	return os.Geteuid() == 0 && unix.Stat(dir, &stat) == nil && stat.Uid != 0
}

// openToRead opens a file that another command may be replacing.
func openToRead(path string) (*os.File, error) { return os.Open(path) }

package remote

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// tryLock locks the first byte of the file. It reports false without an error if another holder has
// the lock.
func tryLock(file *os.File, mode lockMode) (bool, error) {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if mode == exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err := windows.LockFileEx(windows.Handle(file.Fd()), flags, 0, 1, 0, new(windows.Overlapped))
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return false, nil
	}
	return err == nil, err
}

// release gives the lock up. If that fails, closing the file releases the lock.
func release(file *os.File) {
	_ = windows.UnlockFileEx(windows.Handle(file.Fd()), 0, 1, 0, new(windows.Overlapped))
}

// isForeign reports false, because an elevated command runs as the same user.
func isForeign(string) bool { return false }

// openToRead opens a file that another command may be replacing. Windows refuses to open a file
// while the file is being renamed, so openToRead tries again for a second.
func openToRead(path string) (*os.File, error) {
	for start := time.Now(); ; time.Sleep(lockPoll) {
		file, err := os.Open(path)
		busy := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !busy || time.Since(start) > time.Second {
			return file, err
		}
	}
}

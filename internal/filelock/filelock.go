// Package filelock lets processes take turns, such as concurrent runs of wardenctl, on Unix and on
// Windows. The end of a process releases its locks.
package filelock

import (
	"context"
	"os"
	"time"

	"warden"
)

const (
	// lockWait bounds the wait for a lock. A command holds a lock for a few handshakes at most,
	// unless the command is suspended.
	lockWait = 30 * time.Second
	// lockPoll is the pause between two attempts. The kernels' own waits cannot be cancelled.
	lockPoll = 5 * time.Millisecond
)

// Take locks the file, and closes the file on unlock or after an error. It tries at least once,
// even if ctx has ended. Errors: CodeTimeout if another holder stays, CodeInvalid.
func Take(ctx context.Context, file *os.File, exclusive bool) (unlock func(), err error) {
	op := "locking " + file.Name()
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	for {
		taken, err := tryLock(file, exclusive)
		switch {
		case taken:
			return func() { Close(file) }, nil
		case err != nil:
			file.Close()
			return nil, warden.Recode(warden.CodeInvalid, op, err)
		case !warden.Sleep(ctx, lockPoll):
			file.Close()
			return nil, warden.Hint(warden.Errorf(warden.CodeTimeout, op, "another command holds the lock"), "resume or end the other wardenctl, which may be suspended")
		}
	}
}

// Close releases the file's lock and closes the file. file.Close alone may leave the lock in place,
// because a child process shares all open files between its fork and its exec.
func Close(file *os.File) error {
	release(file)
	return file.Close()
}

package remote

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"warden"
)

// lockMode says whether a lock admits other holders.
type lockMode bool

const (
	shared    lockMode = false
	exclusive lockMode = true
)

const (
	// lockWait bounds the wait for a lock. A command holds a lock for a few handshakes at most,
	// unless the command is suspended.
	lockWait = 30 * time.Second
	// lockPoll is the pause between two attempts. The kernels' own waits cannot be cancelled.
	lockPoll = 5 * time.Millisecond
)

// lock takes the lock of the file at path, and creates the file if necessary. It tries at least
// once, even if ctx has ended. The end of the process also releases the lock. Errors: CodeTimeout
// if another holder stays, and other codes if the file system refuses the file or the lock.
func lock(ctx context.Context, path string, mode lockMode) (unlock func(), err error) {
	op := "locking " + path
	// Every write takes an exclusive lock. Under sudo, a write would leave a file that the folder's
	// owner cannot read.
	if dir := filepath.Dir(path); mode == exclusive && isForeign(dir) {
		return nil, warden.Hint(warden.Errorf(warden.CodePermissions, op, "%s belongs to another user", dir), "run the command as that user, without sudo")
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil && mode == shared {
		file, err = os.Open(path) // Others may be able to write to a folder that is read-only here.
	}
	if err != nil {
		return nil, fileError(op, err)
	}
	ctx, cancel := context.WithTimeout(ctx, lockWait)
	defer cancel()
	for {
		taken, err := tryLock(file, mode)
		switch {
		case taken:
			return func() { release(file); file.Close() }, nil
		case err != nil:
			file.Close()
			return nil, fileError(op, err)
		case !warden.Sleep(ctx, lockPoll):
			file.Close()
			return nil, warden.Hint(warden.Errorf(warden.CodeTimeout, op, "another command holds the lock"), "resume or end the other wardenctl, which may be suspended")
		}
	}
}

package remote

import (
	"context"
	"os"
	"path/filepath"

	"warden"
	"warden/internal/durable"
	"warden/internal/filelock"
)

// lockMode says whether a lock admits other holders.
type lockMode bool

const (
	shared    lockMode = false
	exclusive lockMode = true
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
		return nil, durable.InputError(op, err)
	}
	return filelock.Take(ctx, file, mode == exclusive)
}

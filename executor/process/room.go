package process

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"warden/internal/host"
)

// DeleteEndedLayers deletes the writable layers of the tasks in stateDir that have ended, as all
// tasks have after a reboot. It needs no free room, and a daemon may run meanwhile. New calls it; a
// caller that writes to the same disk before New should call it first.
func DeleteEndedLayers(stateDir string, logger *slog.Logger) {
	ids, _ := host.Tasks(stateDir) // Adopt reports the error
	for _, id := range ids {
		// A task that is being launched has its lock before it has a layer.
		dir := filepath.Join(stateDir, id)
		if _, err := os.Lstat(filepath.Join(dir, layerFile)); err == nil && !locked(dir) {
			deleteLayer(dir, logger)
		}
	}
}

// deleteLayer deletes the writable layer of the ended task in dir, which no command can read. If
// that fails, Remove tries again.
func deleteLayer(dir string, logger *slog.Logger) {
	if err := os.RemoveAll(filepath.Join(dir, layerFile)); err != nil {
		logger.Warn("could not delete the writable layer of an ended task", "task_id", filepath.Base(dir), "error", err)
	}
}

// full is a lack of room on a disk that another process reported as text.
type full string

func (f full) Error() string { return string(f) }

// Is makes the error match ENOSPC.
func (f full) Is(target error) bool { return target == unix.ENOSPC }

// explainClone rewrites the ENOSPC with which the kernel refuses a namespace, so that nobody takes
// it for a full disk. It returns other errors unchanged.
func explainClone(err error) error {
	if errors.Is(err, unix.ENOSPC) {
		return errors.New("the kernel allows no more namespaces: see the limits in /proc/sys/user")
	}
	return err
}

// tryToGrow appends 1 MiB to the file at path, and returns the error of the disk.
func tryToGrow(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 1<<20))
	return errors.Join(err, f.Close())
}

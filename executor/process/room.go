package process

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"warden/internal/host"
)

// DeleteEndedLayers deletes the writable layers of the ended tasks in stateDir. After a reboot,
// those are all tasks. It needs no free room, and a daemon may run meanwhile. New calls it. A
// caller that writes to the same disk before New should call DeleteEndedLayers first.
func DeleteEndedLayers(stateDir string, logger *slog.Logger) {
	ids, _ := host.Tasks(stateDir) // Adopt reports the error
	for _, id := range ids {
		// A task that is being launched has its lock before it has a layer.
		dir := filepath.Join(stateDir, id)
		if _, err := os.Lstat(filepath.Join(dir, layerFile)); err != nil {
			continue
		}
		if err := tryLock(dir); err == nil || errors.Is(err, fs.ErrNotExist) {
			deleteLayer(dir, logger)
		}
	}
}

// deleteLayer deletes the writable layer of the ended task in dir, because no command can read that
// layer. If the deletion fails, Remove tries again.
func deleteLayer(dir string, logger *slog.Logger) {
	if err := os.RemoveAll(filepath.Join(dir, layerFile)); err != nil {
		logger.Warn("could not delete the writable layer of an ended task", "task_id", filepath.Base(dir), "error", err)
	}
}

// full is the error of a full disk with a given text, such as the text of a supervisor's report.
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

// tryToGrow appends 1 MiB to the file at path, to find out whether the disk is full.
func tryToGrow(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 1<<20))
	return errors.Join(err, f.Close())
}

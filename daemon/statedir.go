package daemon

import (
	"context"
	secure "crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/durable"
	"warden/internal/filelock"
)

// stateDir is the node's state directory. Its methods delete the node's files, but never files that
// may still be needed. The type identity writes the files below identityDir, and the manager writes
// those below raftDir. Callers hold Daemon.op.
type stateDir struct {
	path   string
	logger *slog.Logger
}

// file returns the path of a file in the state directory.
func (s stateDir) file(name string) string { return filepath.Join(s.path, name) }

// removeState removes the replicated state.
func (s stateDir) removeState() error {
	return durable.RemoveAll(s.file(raftDir))
}

// removeManagerFiles removes the files that a worker has left over from an interrupted demotion or
// promotion.
func (s stateDir) removeManagerFiles() error {
	s.keepShares(nil)
	return errors.Join(s.removeState(), durable.RemoveAll(s.file(newManagerFile)), durable.RemoveAll(s.file(handoversFile)))
}

// wipe removes the node's identity, its replicated state and its tasks. It durably removes the key
// file first, which invalidates everything else. In the opposite order, a crash could leave a node
// that has a key but knows no manager, and so never learns of its eviction.
func (s stateDir) wipe(runs executor.Executor) error {
	if err := s.mark(); err != nil {
		return err
	}
	for _, name := range []string{keyFile, identityDir, raftDir, readAPIDir} {
		if err := durable.RemoveAll(s.file(name)); err != nil {
			return warden.Wrap("wiping the state directory", err)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	tasks, err := runs.Adopt(ctx)
	if err != nil {
		return warden.Wrap("wiping tasks", err)
	}
	for _, t := range tasks {
		if err := t.Stop(ctx, 2*time.Second); err != nil {
			s.logger.Warn("failed to stop a task while wiping", "task_id", t.ID(), "error", err)
		}
		if err := t.Remove(ctx); err != nil {
			return warden.Wrap("wiping task "+t.ID(), err)
		}
	}
	return s.unmark()
}

// mark records on disk that an init, a leave or an eviction is under way: if the key file is
// missing, the other files may be deleted.
func (s stateDir) mark() error {
	return durable.WriteFile(s.file(unfinishedFile), nil, 0o600)
}

func (s stateDir) unmark() error {
	return durable.RemoveAll(s.file(unfinishedFile))
}

// holdsTasks reports whether a task exists in dir or in an executor's subfolder of dir.
func holdsTasks(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		if warden.ValidID(e.Name()) {
			return true, nil
		}
		// Skip hidden folders such as .volumes, because a volume's name may look like a task ID.
		if !e.IsDir() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		below, berr := os.ReadDir(filepath.Join(dir, e.Name()))
		if berr != nil {
			return false, berr
		}
		if slices.ContainsFunc(below, func(e fs.DirEntry) bool { return warden.ValidID(e.Name()) }) {
			return true, nil
		}
	}
	return false, nil
}

// lockDir locks the file at path, so that a second daemon cannot use the same state directory.
func lockDir(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "locking the state directory", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, warden.Hint(warden.Recode(warden.CodeInUse, "locking "+path, err), "another daemon runs on this state directory: stop it, or choose another with --state-dir")
	}
	return func() { filelock.Close(f) }, nil
}

// room is the free space in bytes that the state directory needs before a join. A manager's initial
// state has about this size.
const room = 1 << 20

// reserve occupies room bytes on the disk until free is called.
func (s stateDir) reserve() (free func(), err error) {
	path := s.file(roomFile)
	b := make([]byte, room)
	secure.Read(b) // Random data cannot be compressed by the file system.
	free = func() {
		if err := durable.RemoveAll(path); err != nil {
			s.logger.Warn("failed to remove the file that reserved disk space for a join", "path", path, "error", err)
		}
	}
	if err := durable.WriteFile(path, b, 0o600); err != nil {
		free()
		return nil, warden.Hint(warden.Wrap("reserving 1 MiB in "+s.path, err), "free disk space there, or choose another directory with --state-dir")
	}
	return free, nil
}

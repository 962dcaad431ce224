package bed

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"warden/test/testcluster"
)

// WithUser runs the host's daemon as an ordinary user.
func WithUser(uid int) Option { return func(h *Host) error { return h.SetUser(uid) } }

// SetUser gives the host's files to an ordinary user, who runs the daemon from its next start on.
func (h *Host) SetUser(uid int) error { return h.setUser(uid, "") }

// setUser is SetUser, but leaves the folder except as it is. An engine keeps its files too.
func (h *Host) setUser(uid int, except string) error {
	// The user may be unable to enter the folder of the programs.
	program, err := os.ReadFile(filepath.Join(h.Programs, "warden"))
	h.uid = uint32(uid)
	return errors.Join(err, os.Chmod(h.b.Dir, 0o711), testcluster.WriteProgram(filepath.Join(h.dir, "warden"), program),
		filepath.WalkDir(h.dir, func(path string, _ fs.DirEntry, err error) error {
			if path == except || path == filepath.Join(h.dir, engineDir) {
				return fs.SkipDir
			}
			return errors.Join(err, os.Lchown(path, uid, uid))
		}))
}

// Warden returns the path of the program that the host's daemon runs.
func (h *Host) Warden() string {
	if h.uid != 0 {
		return filepath.Join(h.dir, "warden")
	}
	return filepath.Join(h.Programs, "warden")
}

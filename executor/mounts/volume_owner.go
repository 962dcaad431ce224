package mounts

import (
	"os"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/running/unowned"
	"warden/taskspec"
)

// isUnowned reports whether the task may write to the root of a volume that a restore has left
// without an owner.
func (s *Source) isUnowned() bool {
	return s.Type == taskspec.MountVolume && s.file != nil && !s.ReadOnly && s.Subpath == "" && unowned.Is(s.file.Name())
}

// Own gives the root of the detached mount tree to the task's user. It changes nothing for an
// ordinary task of root, which can write anyway, and may switch to the user who owns the files.
func Own(tree *os.File, ids TaskIDs) error {
	if ids.User[0] == ids.Root[0] && !ids.IsStrict {
		return nil
	}
	err := unix.Fchownat(int(tree.Fd()), "", ids.User[0], ids.User[1], unix.AT_EMPTY_PATH)
	return warden.Recode(warden.CodeInternal, "giving a restored volume to the task's user", err)
}
